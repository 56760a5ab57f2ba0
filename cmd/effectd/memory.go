package main

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// The heap may grow to five times what lives before it is collected, as long as the process
// takes no more than memoryFloor, or what is needed to collect it now and then.
const (
	gcPercent   = 400
	memoryAbove = 20 << 20 // beside one and a half times what lives
)

var memoryFloor atomic.Int64

func init() { memoryFloor.Store(168 << 20) }

// hurry lets a command that reads a whole log take more memory, and so spend less time on giving it
// back.
func hurry() { mayTake(576 << 20) }

// mayTake has boundMemory allow the process that much, whatever lives.
func mayTake(bytes int64) { memoryFloor.Store(bytes) }

// boundMemory has the collector keep the memory of the process near what it needs, for as long as
// it lives. GOGC and GOMEMLIMIT say otherwise.
func boundMemory() {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryFloor.Load())
	go func() {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for limit := memoryFloor.Load(); ; time.Sleep(time.Second) {
			metrics.Read(live)
			want := max(memoryFloor.Load(), int64(live[0].Value.Uint64())*3/2+memoryAbove)
			if want > limit || want < limit-limit/8 { // each change stops everything for a moment
				limit = want
				debug.SetMemoryLimit(limit)
			}
		}
	}()
}
