package client

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync/atomic"
)

// This file reads from the runtime's goroutines what a trace does not show (invariant C12).

// callLabel is the profiler label of a watched function. The goroutines that it starts inherit the label,
// whatever their context is, and so does the reader of each connection that net/http opens for it.
const callLabel = "effectd_once"

var (
	labeledCalls    atomic.Uint64
	connectionFrame = regexp.MustCompile(`/http2?\.\(\*(persistConn|http2ClientConn|ClientConn)\)\.readLoop\b`)
)

// runLabeled calls do with a label that no other call has.
func (w *sendWatch) runLabeled(ctx context.Context, do func(context.Context)) {
	w.label = strconv.FormatUint(labeledCalls.Add(1), 10)
	pprof.Do(ctx, pprof.Labels(callLabel, w.label), do)
}

// hideFromLabel removes the label of an enclosing call from this goroutine, until restore is called.
func hideFromLabel(ctx context.Context) (restore func()) {
	if _, isLabeled := pprof.Label(ctx, callLabel); !isLabeled {
		return func() {}
	}
	pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels(callLabel, "")))
	return func() { pprof.SetGoroutineLabels(ctx) }
}

// recordOpenConnection reports whether the function of [sendWatch.runLabeled] has left a connection of net/http
// open, and counts that as a send. It misses one that was reused or is closed. Its cost grows with the number
// of goroutines, so it runs only before a key is freed.
func (w *sendWatch) recordOpenConnection() bool {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a Builder never fails
	label := fmt.Sprintf("%q:%q", callLabel, w.label)
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, label) && connectionFrame.MatchString(stack) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.hasConn = true
			return true
		}
	}
	return false
}

// currentGoroutine returns the first words of a stack trace, such as "goroutine 7".
func currentGoroutine() string {
	var header [32]byte
	name, _, _ := strings.Cut(string(header[:runtime.Stack(header[:], false)]), " [")
	return name
}
