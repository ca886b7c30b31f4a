//! Checks that the members' DNS names resolve on this machine.

use crate::ops::overlay::join::format_sockets;
use chinwag_api::Finding;
use chinwag_base::{Address, HostAddress};
use chinwag_net::dns::{self, LookupError};
use futures::future::join_all;
use std::time::Duration;

/// Short enough that `chinwag doctor` gets its reply while the resolver hangs.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of names that are checked. The others' lookups would crowd out those of dials.
const CHECKED_MAX: usize = 8;

/// Returns one finding for each of the first names.
/// `hosts` has the member's name, which is `None` for this member.
pub(super) async fn findings(hosts: Vec<(Option<String>, HostAddress)>) -> Vec<Finding> {
    let check = |(member, host): (Option<String>, HostAddress)| async move {
        finding(member.as_deref(), &host, dns::resolve(&host, LOOKUP_TIMEOUT).await)
    };
    join_all(hosts.into_iter().take(CHECKED_MAX).map(check)).await
}

fn finding(member: Option<&str>, host: &HostAddress, answer: Result<Vec<Address>, LookupError>) -> Finding {
    let subject = format!("{}, the name of {},", host.name, member.unwrap_or("this member"));
    match answer {
        Ok(addresses) if member.is_none() && addresses.iter().all(Address::is_loopback) => Finding::warning(
            "dns",
            format!("{subject} resolves only to loopback here"),
            "if other machines resolve it alike, announce another name: chinwag config set announce NAME",
        ),
        Ok(addresses) => {
            Finding::good("dns", format!("{subject} resolves to {}", format_sockets(&addresses)))
        }
        // A slow link delays the resolver too.
        Err(why @ (LookupError::TimedOut | LookupError::Busy)) => {
            Finding::unknown("dns", format!("{subject} was not checked: {why}"))
        }
        Err(why) => {
            let place = member.map(|member| format!(" on {member}")).unwrap_or_default();
            Finding::warning(
                "dns",
                format!("{subject} does not resolve: {why}; the daemon keeps trying"),
                "check the name's DNS record, and that this machine is online",
            )
            .hint(format!("correct the name{place}: chinwag config set announce NAME"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;

    #[test]
    fn only_an_answer_of_the_resolver_shows_that_a_name_is_wrong() {
        let host = HostAddress { name: "home.example.org".parse().unwrap(), port: 7171 };
        let status = |why| finding(Some("ada"), &host, Err(why)).status;
        assert_eq!(status(LookupError::Failed("no such name".into())), CheckStatus::Warning);
        assert_eq!([LookupError::TimedOut, LookupError::Busy].map(status), [CheckStatus::Unknown; 2]);
    }
}
