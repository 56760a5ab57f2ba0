package cli

import (
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
)

// hugePages is the range of the heap that may have transparent huge pages. It is advised as a whole,
// because the kernel splits a huge page that lies across the end of a range.
var hugePages struct {
	sync.Mutex
	start, end  uintptr
	isSuspended bool
}

// adviseHugePages asks for transparent huge pages in the next `bytes` by which the heap grows. The
// runtime has no such setting, so this reserves the addresses without touching them, and frees them.
func adviseHugePages(bytes int64) {
	// The runtime clears a whole allocation if any part of it was used before, so the pieces are small.
	const pieceBytes = 2 << 20
	pieces := make([][]byte, max(bytes/pieceBytes, 1))
	addresses := make([]uintptr, len(pieces))
	for i := range pieces {
		pieces[i] = make([]byte, pieceBytes)
		addresses[i] = reflect.ValueOf(pieces[i]).Pointer()
	}
	runtime.KeepAlive(pieces)
	debug.FreeOSMemory()

	hugePages.Lock()
	defer hugePages.Unlock()
	hugePages.start, hugePages.end = slices.Min(addresses), slices.Max(addresses)+pieceBytes
	updateHugePages()
}

// suspendHugePages stops the kernel from making new huge pages, or lets it again. Existing ones stay.
func suspendHugePages(suspend bool) {
	hugePages.Lock()
	defer hugePages.Unlock()
	if suspend != hugePages.isSuspended {
		hugePages.isSuspended = suspend
		updateHugePages()
	}
}

// updateHugePages tells the kernel the state of hugePages, whose lock the caller must hold.
func updateHugePages() {
	advice := uintptr(syscall.MADV_HUGEPAGE)
	if hugePages.isSuspended {
		advice = syscall.MADV_NOHUGEPAGE
	}
	// This fails if the kernel has no huge pages, and does nothing while the range is empty.
	_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, hugePages.start, hugePages.end-hugePages.start, advice)
}
