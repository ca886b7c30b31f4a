//! Mutation testing: a hook between a node and the world that breaks a rule on purpose.
//!
//! A checker is trusted once it has detected a mutant. Mutants change a node's inputs or outputs in tests, so
//! that the node behaves as if a rule were missing; the protocol crates themselves have no switches for this.

use crate::observation::Host;
use chinwag_base::Generation;
use chinwag_node::{Config, Input, Output, Recovered};

/// A hook that changes a node's inputs, outputs or initial state,
/// to simulate a buggy node (a mutant) or a hostile member.
pub trait Interceptor {
    /// Called before the node handles an input. Returns the input to use instead; `None` drops it.
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let _ = host;
        Some(input)
    }

    /// Called before the world handles an output. Returns the outputs to use instead.
    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        let _ = host;
        vec![output]
    }

    /// Called before a process starts. May change the process's configuration,
    /// generation and recovered state.
    fn start(
        &mut self,
        host: Host,
        config: &mut Config,
        generation: &mut Generation,
        recovered: &mut Recovered,
    ) {
        let _ = (host, config, generation, recovered);
    }
}

/// Chains two interceptors, so that both apply.
impl Interceptor for [Box<dyn Interceptor>; 2] {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        self.iter_mut().try_fold(input, |input, interceptor| interceptor.input(host, input))
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        let [first, second] = self;
        first.output(host, output).into_iter().flat_map(|output| second.output(host, output)).collect()
    }

    fn start(
        &mut self,
        host: Host,
        config: &mut Config,
        generation: &mut Generation,
        recovered: &mut Recovered,
    ) {
        self.iter_mut().for_each(|interceptor| interceptor.start(host, config, generation, recovered));
    }
}
