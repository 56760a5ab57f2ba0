// Package execcall runs a program at most once and reports the proven result. It can run programs
// only on Linux.
//
//	Do ── open, hash ── check deadline ── fork, exec the hashed file ──▶ run
//	                                        stdin ── payload ──▶          │
//	      exit code, stdout, stderr ◀── kill the rest ◀── exit, deadline or cancellation
//
// Invariants:
//
//	X1  One call starts the program at most once, by absolute path and with literal
//	    arguments. No shell or search path is used.
//	X2  The file that runs is the file that was hashed, even if its path has been replaced
//	    in the meantime. Script interpreters and shared libraries are not pinned.
//	X3  The deadline is checked on the monotonic clock immediately before the start.
//	X4  The result is NotSent only if the program provably did not start.
//	X5  The result is Answered only if the program exited normally, no process of the run
//	    remains, and the output is complete and within its limit. Any other result after
//	    the start is Lost.
//	X6  A run is the program and all its descendants, even if they change their process
//	    group or session. A cgroup or a supervisor contains them (see run_linux.go). Remaining
//	    processes are killed at the deadline, on cancellation and when the program exits.
//	    Over is true only if all of them have provably exited.
//	X7  Output beyond the limit is read and discarded, so that a full pipe does not block
//	    the program halfway through its work.
//	X8  The program gets only the call's environment and inherits none from this process.
//	X9  Details describe the error, but never include request or response values.
//	X10 Before it kills a process, the run makes the process's sockets discard their unsent
//	    bytes, if the system allows pidfd_getfd(2).
//
// Results by cause:
//
//	cause                                        result              reason
//	the program is missing or unreadable         NotSent             nothing was started
//	its SHA-256 differs                          NotSent             checked before the start
//	deadline or cancellation before the start    NotSent             checked before the start (X3)
//	exec fails                                   NotSent             none of its code ran
//	exit code                                    Answered            the contract interprets it
//	terminated by a signal                       Lost adapter_error  it may already have acted
//	killed at the deadline                       Lost timeout        it may already have acted
//	killed by cancellation                       Lost shutdown       the cause is [Options.Shutdown]
//	                                             Lost adapter_error  any other cause
//	stdout exceeds its limit                     Lost adapter_error  the output is incomplete
//	a process of the run could not be killed     Lost adapter_error  it may still act
//	a process outside the run keeps stdout open  Lost adapter_error  the output is incomplete
//	the program did not read the payload         Answered            it decided without the payload
//
// Limitations: a process with write access to other cgroups can leave its group, and a process that
// a daemon starts on the program's behalf is not part of the run. If this process is killed, the
// program's process group is killed too, but its other descendants in a cgroup survive until
// [EndLeft]. All of these can still act, which is why the program receives its deadline. The kernel
// also goes on sending for a socket that the program has closed itself, which the caller must check.
package execcall
