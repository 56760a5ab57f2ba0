// Package serverpool chooses the external NATS server for all connections of a process, and moves
// them when that server is cut off from the log.
//
// The NATS client cannot do that: an isolated server still accepts clients and answers their pings.
// It also withdraws the other servers' addresses, which the client then forgets.
//
// In a cluster, the pool checks its server each second. After 3 s of failed checks, it tries the
// other servers. It moves to one that reaches the log if its own fails two more checks.
//
// Invariants:
//
//	S1  Every connection tries the ledger connection's server first, and the others in one order.
//	S2  The connections leave their server only for one that reaches the log while theirs does not.
//	    They stay during an election, and while no server reaches the log.
//	S3  A server reaches the log if the stream's leader replies through it, and has just heard from
//	    a quorum. An isolated leader goes on replying for up to 20 seconds.
//	S4  A move closes the socket, so it looks like any other lost connection. Nothing is buffered or
//	    sent again, and a request in flight ends with an unknown outcome.
//	S5  A connection that does not reconnect is never moved, because it carries a send.
//	S6  A connection on another server than the ledger connection, as behind a load balancer, is
//	    moved only if it is cut off.
//	S7  URLs are tried in order, but the addresses of one host take turns, beginning with a random
//	    one. A frozen server accepts a dial, so it would otherwise hide the others.
package serverpool
