// Package mcp serves agents: by the Model Context Protocol (MCP) a model asks for effects as
// one principal, in one task and one run.
//
//	model ── tools/call charge {step, payload} ──▶ Server ── Do {task, run, step, operation, payload} ──▶ ledger
//	      ◀── {state, outcome, next}, and in words ──┘
//
// Invariants:
//
//	T1  The server has no authority of its own. What it asks for is what any client of the
//	    principal asks for: the same run, step and payload are the same effect.
//	T2  A step is the causal id of an effect. However often a model calls with it, and
//	    whoever was killed meanwhile, the effect happens once.
//	T3  Nothing that a client or a model says is an approval. A tool takes step, payload,
//	    retry and precondition, and refuses every other argument.
//	T4  What may have happened is never an error: models take errors as a reason to try
//	    another way. A new step is suggested only where it is proven that nothing happened.
//	T5  Under [Strict] nothing is asked for whose contract could not settle a doubt.
//	T6  Every call is answered within [AnswerWithin].
//	T7  The state and outcome at the top level of a result are those of the request in this
//	    call, never those of another request that used the same step.
package mcp
