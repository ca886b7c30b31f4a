//! The machines on which the members of a system run.

use crate::peers;
use anyhow::Result;
use chinwag_bench::lan::Lan;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

#[derive(Debug, Clone, Copy)]
pub enum Hosts<'a> {
    /// All members share this machine.
    Loopback,
    /// Each member has the host with its number.
    Lan(&'a Lan),
}

impl Hosts<'_> {
    /// `N` lists with a free address for each of `size` members.
    pub fn addresses<const N: usize>(self, size: usize) -> Result<[Vec<SocketAddr>; N]> {
        let mut lists = peers::free_addresses(size)?;
        if let Hosts::Lan(_) = self {
            for (host, address) in lists.iter_mut().flat_map(|list| list.iter_mut().enumerate()) {
                address.set_ip(Lan::address(host).into());
            }
        }
        Ok(lists)
    }

    /// Where a member listens to be reached at `address`. A host of a LAN may get another address later.
    pub fn listener(self, address: SocketAddr) -> SocketAddr {
        match self {
            Hosts::Loopback => address,
            Hosts::Lan(_) => (Ipv4Addr::UNSPECIFIED, address.port()).into(),
        }
    }

    pub fn place(self, member: usize, command: Command) -> Command {
        match self {
            Hosts::Loopback => command,
            Hosts::Lan(lan) => lan.on_host(member, &command),
        }
    }
}
