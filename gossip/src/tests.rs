//! Scenarios: several replicas in virtual time.

mod catch_up;
mod cost;
mod cut_logs;
mod damage;
mod downlink;
mod durable;
mod early_push;
mod expiry;
mod heal;
mod hostile;
mod limits;
mod newcomers;
mod offline;
mod operating;
mod order;
mod partial_mesh;
mod push;
mod random;
mod replaced;
mod reports;
mod rings;
mod slow_links;
mod transfer;
mod turns;
mod urgent;
mod world;
