// Package cli is the core that all commands share: the [Env] in which a command runs, the flags
// that select a ledger and a user, output, prompts, hints and exit codes. Code that only one family
// of commands needs belongs in that family's package.
//
//	args ──kong──▶ one command ──▶ a reply ──▶ a table, or the wire object with --json
//	                    └── error ──▶ message, next step and exit code
//
// Invariants of every command:
//
//	M1  Exit codes: 0 done, 1 refused or failed, 2 usage, 3 outcome unknown,
//	    4 ledger untrusted or unreachable.
//	M2  With --json, standard output contains only wire objects, one per line. A
//	    refusal is printed as the protocol's error body.
//	M3  Standard error is for people: progress, hints and logs.
//	M4  The demo checks every claim that it prints.
//	M5  Commands access the environment, the working directory and signals through
//	    their Env, so tests can run many of them in one process.
package cli
