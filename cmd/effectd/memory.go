package main

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// The heap may grow to five times its live size between garbage collections, subject to a soft
// memory limit. The limit is at least memoryFloor, and grows with the live heap.
const (
	gcPercent      = 400
	memoryHeadroom = 20 << 20 // headroom on top of 1.5 times the live heap
)

var memoryFloor atomic.Int64

func init() { memoryFloor.Store(168 << 20) }

// raiseMemoryForReplay raises the memory limit for commands that read the entire log, to reduce
// garbage collection overhead.
func raiseMemoryForReplay() { setMemoryFloor(576 << 20) }

// setMemoryFloor sets the lowest memory limit that limitMemory applies.
func setMemoryFloor(bytes int64) { memoryFloor.Store(bytes) }

// limitMemory periodically adjusts the runtime's soft memory limit based on the live heap size. It
// does nothing if GOGC or GOMEMLIMIT is set.
func limitMemory() {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryFloor.Load())
	go func() {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for limit := memoryFloor.Load(); ; time.Sleep(time.Second) {
			metrics.Read(live)
			want := max(memoryFloor.Load(), int64(live[0].Value.Uint64())*3/2+memoryHeadroom)
			// Skip small decreases, because changing the limit briefly stops the world.
			if want > limit || want < limit-limit/8 {
				limit = want
				debug.SetMemoryLimit(limit)
			}
		}
	}()
}
