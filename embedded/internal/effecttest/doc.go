// Package effecttest tests what a running node does with effects: requests, the queue, rules,
// approvals, sending, outcomes, and the APIs and monitoring that report them.
package effecttest
