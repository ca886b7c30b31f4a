//! The rule for evictions holds for every set of changes, and every mutant is detected.

use chinwag_model::access_list::*;

fn counterexample(rule: Rule, property: &str) -> String {
    let (broken, set) = check(rule, 4).expect_err("a mutant breaks a property");
    assert_eq!(broken, property, "{set:?}");
    format!("{rule:?}: `{broken}` breaks with {} changes: {set:?}", set.len())
}

#[test]
fn the_eviction_rule_holds_for_all_sets_of_three_changes() {
    assert!(check(Rule::Correct, 2).unwrap() > 1_000);
}

#[test]
#[ignore = "slow"]
fn the_eviction_rule_holds_for_all_sets_of_six_changes() {
    let sets =
        check(Rule::Correct, 5).unwrap_or_else(|(property, set)| panic!("`{property}` breaks: {set:?}"));
    println!("changes: {sets} sets");
    assert!(sets > 1_000_000);
}

#[test]
#[ignore = "slow"]
fn admins_of_equal_rank_do_not_evict_each_other() {
    println!("{}", counterexample(Rule::EqualRanksEvict, RANK_IS_RESPECTED));
}

#[test]
fn an_evicted_admin_admits_no_member() {
    println!("{}", counterexample(Rule::EvictedAdminsAdmit, ADMITTED_BY_AN_ADMIN));
}

#[test]
#[ignore = "slow"]
fn ending_write_rights_on_eviction_invalidates_accepted_entries() {
    println!("{}", counterexample(Rule::EvictionEndsWriteRights, WRITE_RIGHTS_ONLY_GROW));
}

#[test]
#[ignore = "slow"]
fn an_admin_cannot_evict_a_higher_admin() {
    println!("{}", counterexample(Rule::AnyoneEvicts, RANK_IS_RESPECTED));
}

#[test]
#[ignore = "slow"]
fn a_second_grant_does_not_readmit_an_evicted_node() {
    println!("{}", counterexample(Rule::SecondGrantReadmits, EVICTION_IS_FINAL));
}

#[test]
fn final_evictions_let_a_stolen_founder_evict_after_its_own_eviction() {
    println!("{}", counterexample(Rule::EvictedAdminsEvict, ROOT_EVICTION_ENDS_A_THEFT));
}
