// Package mcp implements a Model Context Protocol (MCP) server. A model uses it to submit effects
// as one principal, within one task and one run.
//
//	model ── tools/call charge {step, payload} ──▶ Server ── Do {task, run, step, operation, payload} ──▶ ledger
//	      ◀── {state, outcome, next} and text ───┘
//
// Invariants:
//
//	T1  The server has no special authority. It submits the same requests as any other client
//	    of the principal, so the same run, step and payload refer to the same effect.
//	T2  A step is the causal id of an effect. The effect happens at most once, regardless of
//	    repeated calls and killed processes.
//	T3  No input from a client or a model counts as an approval. A tool accepts step, payload,
//	    retry and precondition, and refuses every other argument.
//	T4  An effect that may have happened is never reported as an error, because models react to
//	    errors by trying another way. A new step is suggested only if it is proven that nothing
//	    happened.
//	T5  Under [Strict], no effect is submitted whose contract cannot resolve an unknown outcome.
//	T6  Every call returns within [AnswerWithin].
//	T7  The state and outcome at the top level of a result belong to the request in this call,
//	    never to another request that used the same step.
//	T8  A kept response follows the server's own verdict, and never changes it.
//	T9  Only a read_only operation is called without a step, and each such call is a new effect.
package mcp
