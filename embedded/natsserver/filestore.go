package natsserver

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events/wire"
)

// This file changes three private settings of the server's file stores by reflection: the expiry of
// the cache, the size of the blocks and the compression. If a new server version moves the fields,
// the tests fail, and a node logs a warning and runs without the changes. The file also purges
// decided requests directly from their store, because each deletion through the API costs an fsync.

// blockCacheExpiry is how long a stream keeps an idle block in its cache. The server's default is
// ten seconds, which makes every stream that has a reader cache ten seconds' worth of writes. On a
// busy node, those caches would use more memory than everything else combined.
const blockCacheExpiry = 500 * time.Millisecond

// maxBlockBytes limits the size of a stream's new blocks. The server caches whole blocks, by default
// of up to 8 MiB, and the writer, the backup, the archiver and the scrub each use different ones.
const maxBlockBytes = 1 << 20

// erasedBlockBytes replaces [maxBlockBytes] for the streams whose messages are erased, because the
// server rewrites a message's whole block to erase it. Smaller blocks would slow down a start. A
// message that exceeds the limit gets a block of its own.
const erasedBlockBytes = 128 << 10

var errNoFileStoreSettings = errors.New("cannot access the file store settings in this version of the NATS server")

// BoundCaches reduces the block size and the block cache expiry of all existing streams. It runs
// automatically at startup, and must be called again after a stream is created. It also keeps a failed
// write from leaving a hole in those streams.
func (s *Server) BoundCaches() {
	saveStores(s)
	running := backendOf(s).nats.Load()
	if running == nil {
		return
	}
	bound := func(c *server.FileStoreConfig) {
		c.CacheExpire, c.BlockSize = blockCacheExpiry, min(c.BlockSize, blockLimit(filepath.Base(c.StoreDir)))
	}
	if err := forEachFileStore(running, bound); err != nil {
		s.log.Warn("cannot limit the NATS server's caches; the server will use more memory under load", "reason", err)
	}
}

func blockLimit(stream string) uint64 {
	switch stream {
	case wire.RequestStream, wire.PayloadStream, wire.ResponseStream:
		return erasedBlockBytes
	}
	return maxBlockBytes
}

// Compress turns S2 compression on or off for the blocks that a stream fills in the future. It is
// needed because the server itself applies a stream's compression setting only at startup.
func (s *Server) Compress(stream string, s2 bool) error {
	running := backendOf(s).nats.Load()
	if running == nil {
		return nil
	}
	how := server.NoCompression
	if s2 {
		how = server.S2Compression
	}
	return forEachFileStore(running, func(c *server.FileStoreConfig) {
		if filepath.Base(c.StoreDir) == stream {
			c.Compression = how
		}
	})
}

// PurgeThrough removes a stream's messages on a subject, up to and including seq, even if the stream
// denies purges. Deleting them through the API would cost an fsync for each. The stream must not have
// consumers.
func (s *Server) PurgeThrough(stream, subject string, seq uint64) error {
	store, err := findStore(s, stream)
	if err != nil {
		return err
	}
	_, err = store.PurgeEx(subject, seq+1, 0)
	return err
}

// findStore returns the store of a file-backed stream.
func findStore(s *Server, stream string) (server.StreamStore, error) {
	running := backendOf(s).nats.Load()
	if running == nil {
		return nil, server.ErrServerNotRunning
	}
	stores, err := listStores(running)
	if err != nil {
		return nil, err
	}
	if stores[stream] == nil {
		return nil, fmt.Errorf("the stream %s does not exist", stream)
	}
	return stores[stream], nil
}

// forEachFileStore calls f with the configuration of each file-backed stream, while holding the
// lock of that stream's store.
func forEachFileStore(running *server.Server, f func(*server.FileStoreConfig)) error {
	stores, err := listStores(running)
	for _, store := range stores {
		var config *server.FileStoreConfig
		withLockedField(store, "fcfg", reflect.Struct, func(v reflect.Value) {
			config, _ = v.Addr().Interface().(*server.FileStoreConfig)
			if config != nil {
				f(config)
			}
		})
		if config == nil {
			err = errNoFileStoreSettings
		}
	}
	return err
}

// listStores returns the stores of the file-backed streams, by the name of the stream.
//
// The server exposes neither a stream's store nor its [server.FileStoreConfig], so this file uses
// reflection to access them through unexported fields. It checks the name and type of each field, and
// holds the mutex that guards the field while reading it.
func listStores(running *server.Server) (map[string]server.StreamStore, error) {
	account, err := running.LookupAccount(LedgerAccount)
	if err != nil {
		return nil, err
	}
	var js any
	streams := map[string]any{}
	found := withLockedField(account, "js", reflect.Pointer, func(v reflect.Value) { js = v.Interface() }) &&
		withLockedField(js, "streams", reflect.Map, func(v reflect.Value) {
			for name, stream := range v.Seq2() {
				streams[name.String()] = stream.Interface()
			}
		})
	if !found {
		return nil, errNoFileStoreSettings
	}
	stores := map[string]server.StreamStore{}
	for name, stream := range streams {
		has, ok := stream.(interface{ Store() server.StreamStore })
		if !ok {
			return nil, errNoFileStoreSettings
		}
		if store := has.Store(); store != nil && store.Type() == server.FileStorage {
			stores[name] = store
		}
	}
	return stores, nil
}

// withLockedField calls f with the named field of the struct that `owner` points to, while holding
// that struct's `mu`. It returns false if the field or the mutex is missing. For a nil pointer it
// returns true without calling f.
func withLockedField(owner any, name string, kind reflect.Kind, f func(reflect.Value)) bool {
	v := reflect.ValueOf(owner)
	if v.Kind() != reflect.Pointer || v.Type().Elem().Kind() != reflect.Struct {
		return false
	}
	if v.IsNil() {
		return true
	}
	mu, field := v.Elem().FieldByName("mu"), v.Elem().FieldByName(name)
	if !mu.IsValid() || mu.Type() != reflect.TypeFor[sync.RWMutex]() || field.Kind() != kind {
		return false
	}
	lock := (*sync.RWMutex)(mu.Addr().UnsafePointer())
	lock.Lock()
	defer lock.Unlock()
	f(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem())
	return true
}
