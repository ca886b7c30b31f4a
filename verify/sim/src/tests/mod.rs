//! Complete runs: passing seeds, stable hashes, detected mutants.

mod determinism;
mod laptops;
mod mutants;
mod seeds;
