//! Complete runs: seeds that must pass, repeatable trace hashes, and deliberately buggy nodes (mutants) that
//! must be detected.

mod causality;
mod determinism;
mod files;
mod households;
mod keys_first;
mod lan;
mod laptops;
mod mail;
mod mutants;
mod relays;
mod scale;
mod seeds;
mod shifts;
mod sleep;
mod slow_links;
