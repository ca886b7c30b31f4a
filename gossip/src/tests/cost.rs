//! What the order of writes costs, in bytes and in time.
//!
//! The figures named "unordered" are the baseline: the cost of the same scenes if pushes have no lists, and
//! are applied in any order.

use super::world::*;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

/// Makes one write on each node, `spacing` apart. Returns the time from the last write until all nodes have
/// all writes, and the bytes that were sent until a second after that.
fn write_on_each_node(world: &mut World, spacing: Duration, round: usize) -> (Duration, usize) {
    world.traffic = Traffic::default();
    let nodes = world.nodes.len();
    for n in 0..nodes {
        world.write(n * 7 % nodes, vec![set(&format!("key/{round}/{n}"), "value")]);
        world.run(spacing);
    }
    let took = world.run_until(20_000 * MS, "all have all writes", |w| w.is_settled());
    world.run(1_000 * MS);
    (took, world.traffic.bytes.values().sum())
}

#[test]
#[ignore = "slow"]
fn one_write_from_each_of_72_members_costs_at_most_half_as_much_again() {
    for (spacing_us, unordered_kb) in [(0, 1_074), (100, 1_081), (1_000, 1_088), (10_000, 1_249)] {
        let mut world = World::new(72, 1);
        world.run(3_000 * MS);
        for round in 0..3 {
            let (_, bytes) = write_on_each_node(&mut world, Duration::from_micros(spacing_us), round);
            assert!(bytes / 1_000 <= unordered_kb * 3 / 2, "{bytes} bytes, {spacing_us} µs apart");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_hundred_members_converge_in_at_most_half_as_long_again_also_with_loss() {
    for (loss, spacing_ms, unordered_ms) in
        [(0.1, 10, 120), (0.1, 0, 373), (0.1, 1, 413), (0.0, 0, 83), (0.0, 10, 75)]
    {
        let mut total = Duration::ZERO;
        for seed in 0..2 {
            let mut world = World::wide_area(100, seed);
            world.conditions.loss = loss;
            for round in 0..3 {
                total += write_on_each_node(&mut world, spacing_ms * MS, round).0;
            }
        }
        let mean = total / 6;
        println!("loss {loss}, {spacing_ms} ms apart: {mean:?}");
        assert!(mean <= unordered_ms * MS * 3 / 2, "{mean:?} with a loss of {loss}, {spacing_ms} ms apart");
    }
}
