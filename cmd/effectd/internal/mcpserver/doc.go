// Package mcpserver implements a Model Context Protocol (MCP) server through which a language model
// can submit effects. Each server acts as a single principal, within a single task and run.
//
//	model ── tools/call charge {step, payload} ──▶ Server ── Do {task, run, step, operation, payload} ──▶ ledger
//	      ◀── {state, advice, next} and text ────┘
//
// The package maintains the following invariants:
//
//	T1  The server has no special authority. It submits the same requests as any other client
//	    of the principal, so the same run, step and payload refer to the same effect.
//	T2  The step name is used as the effect's causal ID. The effect therefore happens at most
//	    once, even if the call is repeated or a process is killed.
//	T3  No input from a client or a model counts as an approval. A tool accepts the arguments
//	    `step`, `payload`, `retry`, `replaces` and `precondition`, and rejects all others.
//	T4  An effect that may have happened is never reported as an error, because models react to
//	    errors by trying another way. A retry or a new step is suggested only if the ledger
//	    advises it.
//	T5  Under [Strict], an effect is submitted only if its contract provides a way to resolve an
//	    unknown outcome.
//	T6  Every call returns within [AnswerWithin].
//	T7  The top-level state and outcome in a result always describe this call's request, never
//	    a different request that used the same step.
//	T8  When a result includes the service's kept response, the response never changes the
//	    server's own verdict. It comes after that verdict.
//	T9  Only a `read_only` operation can be called without a step, and each such call creates a
//	    new effect.
//	T10 With [Config.RunPrefix], a step stays in the run in which it began, so it is one step in all
//	    tasks. Nothing is submitted until that run is known.
package mcpserver
