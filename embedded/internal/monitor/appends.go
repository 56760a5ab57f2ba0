package monitor

import (
	"fmt"
	"sync"
	"time"
)

// Appends tracks the results of the writer's appends in order to detect problems (invariant O4).
// Status requests are not enough for this, because the log can respond to all of them and still
// fail to store entries.
//
// The zero value is ready for use. Appends is safe for concurrent use.
type Appends struct {
	mu      sync.Mutex
	pending time.Time // when the append in flight began; zero if there is none
	failed  time.Time
	seq     uint64 // sequence number of the failed entry
	cause   error  // nil if the last append succeeded
}

// Begin records that an append has begun.
func (a *Appends) Begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = time.Now()
}

// End records the result of appending the entry with sequence number seq.
func (a *Appends) End(seq uint64, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending, a.failed, a.seq, a.cause = time.Time{}, time.Now(), seq, err
}

// Forget clears the last failure. Call it when the server may have been repaired.
func (a *Appends) Forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cause = nil
}

// Problems reports a problem if an append is hanging, or if the last append failed recently and the
// log has not grown since. The argument is the log's last sequence number.
func (a *Appends) Problems(last uint64) []Problem {
	a.mu.Lock()
	defer a.mu.Unlock()
	var cause string
	switch waited := time.Since(a.pending); {
	case !a.pending.IsZero() && waited > maxLogSilence:
		cause = "an append has been waiting for an acknowledgement for " + formatDuration(waited)
	case a.cause != nil && last < a.seq && time.Since(a.failed) < refusalTTL:
		// Stop reporting the failure after `refusalTTL`. A node that is not ready does not receive
		// requests, so it would never get the successful append that would clear the failure.
		cause = fmt.Sprintf("the last append failed at %s (%v)", formatTime(a.failed), a.cause)
	default:
		return nil
	}
	return []Problem{{Check: "append", Unready: true,
		Message: "the log is not accepting entries: " + cause + "; check the NATS server's disk, limits and log output"}}
}
