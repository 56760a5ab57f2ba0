package cli

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

// The heap may grow to five times its live size between garbage collections, subject to a soft
// memory limit. The limit is at least memoryFloor, and grows with the live heap. The floor leaves
// room within 256 MiB for the program's own pages, about 60 MiB, and for overshoot.
const (
	gcPercent       = 400
	runtimeOverhead = 20 << 20 // allowance for stacks and the runtime's own data
	// Hundreds of requests in flight have stacks that would leave the heap no room for garbage. Stacks
	// beyond usualStacks therefore raise the limit, by at most maxExtraStacks.
	usualStacks    = 12 << 20
	maxExtraStacks = 20 << 20
)

var (
	memoryFloor     atomic.Int64
	isMemoryLimited atomic.Bool
)

func init() { memoryFloor.Store(172 << 20) }

// RaiseMemoryLimitForReplay raises the memory limit for commands that read the entire log, to
// reduce garbage collection overhead.
func RaiseMemoryLimitForReplay() { SetMemoryFloor(576 << 20) }

// RaiseMemoryLimitForRecovery leaves room for an audit and a projection within 320 MiB.
func RaiseMemoryLimitForRecovery() { SetMemoryFloor(232 << 20) }

// RaiseMemoryLimitForLoad gives a load generator 2 GiB, even if GOGC or GOMEMLIMIT is set. Those
// variables then change only the node that it measures.
func RaiseMemoryLimitForLoad() {
	SetMemoryFloor(2 << 30)
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryFloor.Load())
}

// SetMemoryFloor sets the lowest memory limit that StartMemoryLimiter applies.
func SetMemoryFloor(bytes int64) { memoryFloor.Store(bytes) }

// StartMemoryLimiter periodically adjusts the runtime's soft memory limit based on the live heap
// size. It does nothing if GOGC or GOMEMLIMIT is set.
func StartMemoryLimiter() {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	isMemoryLimited.Store(true)
	debug.SetGCPercent(gcPercent)
	limit := memoryFloor.Load()
	debug.SetMemoryLimit(limit)
	go func() {
		heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
		for ; ; time.Sleep(wait.UntilTick(time.Second)) {
			metrics.Read(heap)
			needed := memoryLimitForHeap(int64(heap[0].Value.Uint64()), int64(heap[1].Value.Uint64()))
			extraStacks := min(max(int64(heap[2].Value.Uint64())-usualStacks, 0), maxExtraStacks)
			// Changing the limit briefly stops the world. In an idle process, the inputs do not change.
			if want := max(memoryFloor.Load(), needed) + extraStacks; want != limit {
				limit = want
				debug.SetMemoryLimit(limit)
			}
			suspendHugePages(isNearLimit(limit))
		}
	}()
}

// isNearLimit reports whether the runtime is about to release scattered pages to keep within its limit.
// New huge pages would fill those gaps again, with memory that the runtime does not count.
func isNearLimit(limit int64) bool {
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(memory)
	return int64(memory[0].Value.Uint64()-memory[1].Value.Uint64()) > limit/10*9
}

// UseHugePages saves a node page faults and TLB misses, which are costly in a virtual machine. It covers
// only the bottom of the heap, which the runtime fills first and releases last. It does nothing unless
// [StartMemoryLimiter] manages the memory.
func UseHugePages() {
	if isMemoryLimited.Load() {
		adviseHugePages(min(memoryFloor.Load()*2/3, 384<<20))
	}
}

// memoryLimitForHeap returns a memory limit that leaves enough headroom for garbage between
// collections. The cost of a collection depends on the part of the heap that contains pointers, so
// plain byte buffers, such as the NATS server's block caches, need less headroom than other data.
func memoryLimitForHeap(live, scannable int64) int64 {
	return live + max(live/4, min(scannable, live)/2) + runtimeOverhead
}
