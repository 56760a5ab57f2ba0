// Package safeguard protects a running node against the loss of log entries.
//
// A [Guard] detects a loss: it compares the log with its marks, and holds the node's verdict, which
// package trust reaches. A [Backup] keeps the copy from which a loss is repaired. The two belong
// together because the backup is itself a mark.
//
// The package maintains the following invariants:
//
//	S1  Every update of the backup follows a comparison that found no conflict.
//	S2  A node that has stopped writing never resumes. It restarts, and is judged afresh.
//	S3  A backup directory of an older generation is set aside, never overwritten.
package safeguard
