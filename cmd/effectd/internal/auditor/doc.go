// Package auditor implements the commands that read the log itself: watch, verify, replay, diff,
// export and witness.
package auditor
