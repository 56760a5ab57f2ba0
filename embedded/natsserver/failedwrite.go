package natsserver

import (
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file works around a fault of the server's file store, which 2.15.4 still has. If the first write
// to a block stores no byte, as on a full disk, the store keeps the sequence number of the message that
// it has refused. It saves that number in its index, and after a restart it writes a tombstone for it.
// The log would have a permanent hole.

// savedStores has the stores of the streams, because looking one up while it reports a failed write
// would take the server's locks in the wrong order.
type savedStores struct {
	saving   sync.Mutex // keeps a stopped server's stores from replacing those of its successor
	byStream atomic.Pointer[map[string]server.StreamStore]
}

func saveStores(s *Server) {
	saved := &backendOf(s).stores
	saved.saving.Lock()
	defer saved.saving.Unlock()
	if running := backendOf(s).nats.Load(); running != nil {
		stores, _ := listStores(running) // [Server.BoundCaches] gets the same error, and logs it
		saved.byStream.Store(&stores)
	}
}

// parseWriteError returns the stream that a file store's report of a failed write is about.
func parseWriteError(format string) (stream string, found bool) {
	rest, isFileStore := strings.CutPrefix(format, "Filestore [")
	stream, _, found = strings.Cut(rest, "] Critical write error")
	return stream, isFileStore && found
}

// releaseUnwrittenSequence takes back the sequence number of a message that a stream has failed to write.
//
// It must be called from the store's report of the failure. The store holds its own lock during that
// report, and only afterward copies the block's numbers to its state, so no reader sees the wrong number.
func (s *Server) releaseUnwrittenSequence(stream string) {
	stores := backendOf(s).stores.byStream.Load()
	if stores == nil {
		return
	}
	store := reflect.ValueOf((*stores)[stream])
	written := findCounter(store, "state", "LastSeq")
	first, last := findCounter(store, "lmb", "first", "seq"), findCounter(store, "lmb", "last", "seq")
	if written == nil || first == nil || last == nil {
		return
	}
	unwritten := written.Load() + 1
	isEmpty := first.Load() > last.Load()
	if isEmpty && last.Load() == unwritten {
		last.Store(unwritten - 1)
		first.Store(unwritten)
	}
}

// findCounter is like [findField] for a uint64. It returns nil if there is no such field.
func findCounter(v reflect.Value, path ...string) *atomic.Uint64 {
	field := findField(v, path...)
	if field.Kind() != reflect.Uint64 || !field.CanAddr() {
		return nil
	}
	return (*atomic.Uint64)(field.Addr().UnsafePointer())
}
