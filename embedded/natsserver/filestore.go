package natsserver

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// blockCacheExpiry is how long a stream keeps an idle block in its cache. The server's default is
// ten seconds, which makes every stream that has a reader cache ten seconds' worth of writes. On a
// busy node, those caches would use more memory than everything else combined.
const blockCacheExpiry = 500 * time.Millisecond

// maxBlockBytes limits the size of a stream's new blocks. The server caches whole blocks, by default
// of up to 8 MiB, and the writer, the backup, the archiver and the scrub each use different ones.
const maxBlockBytes = 1 << 20

var errNoFileStoreSettings = errors.New("cannot access the file store settings in this version of the NATS server")

// BoundCaches reduces the block size and the block cache expiry of all existing streams. It runs
// automatically at startup, and must be called again after a stream is created.
func (s *Server) BoundCaches() {
	running := backendOf(s).nats.Load()
	if running == nil {
		return
	}
	bound := func(c *server.FileStoreConfig) {
		c.CacheExpire, c.BlockSize = blockCacheExpiry, min(c.BlockSize, maxBlockBytes)
	}
	if err := forEachFileStore(running, bound); err != nil {
		s.log.Warn("cannot limit the NATS server's caches; the server will use more memory under load", "reason", err)
	}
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
	running := backendOf(s).nats.Load()
	if running == nil {
		return server.ErrServerNotRunning
	}
	stores, err := listStores(running)
	if err != nil {
		return err
	}
	if stores[stream] == nil {
		return fmt.Errorf("purge %s: the stream does not exist", stream)
	}
	_, err = stores[stream].PurgeEx(subject, seq+1, 0)
	return err
}

// forEachFileStore calls f with the configuration of each file-backed stream, while holding the
// lock of that stream's store.
func forEachFileStore(running *server.Server, f func(*server.FileStoreConfig)) error {
	stores, err := listStores(running)
	for _, store := range stores {
		var config *server.FileStoreConfig
		withLockedField(store, "fcfg", reflect.Struct, func(v reflect.Value) {
			if config, _ = v.Addr().Interface().(*server.FileStoreConfig); config != nil {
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
