package cli

import (
	"runtime"
	"runtime/debug"
	"syscall"
)

// adviseHugePages asks for transparent huge pages in the next `bytes` by which the heap grows. The
// runtime has no such setting, so this reserves the addresses without touching them, and frees them.
func adviseHugePages(bytes int64) {
	// The runtime clears a whole allocation if any part of it was used before, so the pieces are small.
	const pieceBytes = 2 << 20
	pieces := make([][]byte, bytes/pieceBytes)
	for i := range pieces {
		pieces[i] = make([]byte, pieceBytes)
		if syscall.Madvise(pieces[i], syscall.MADV_HUGEPAGE) != nil {
			break // the kernel has no huge pages
		}
	}
	runtime.KeepAlive(pieces)
	debug.FreeOSMemory()
}
