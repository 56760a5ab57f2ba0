package natsserver

import (
	"errors"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// blockCacheExpiry is how long a stream caches an idle block. With the server's default of ten
// seconds, each stream with a reader caches ten seconds of writes, which is more memory than the
// rest of a busy node uses.
const blockCacheExpiry = 500 * time.Millisecond

var errNoFileStoreSettings = errors.New("cannot access the file store settings in this version of the NATS server")

// BoundCaches shortens the block cache expiry of all existing streams. It runs automatically at
// startup, and must be called again after a stream is created.
func (s *Server) BoundCaches() {
	running := s.nats.Load()
	if running == nil {
		return
	}
	if err := eachStore(running, func(c *server.FileStoreConfig) { c.CacheExpire = blockCacheExpiry }); err != nil {
		s.log.Warn("cannot limit the NATS server's caches; the server will use more memory under load", "reason", err)
	}
}

// Compress turns S2 compression on or off for a stream's future full blocks. The server otherwise
// applies a stream's compression setting only at startup.
func (s *Server) Compress(stream string, s2 bool) error {
	running := s.nats.Load()
	if running == nil {
		return nil
	}
	how := server.NoCompression
	if s2 {
		how = server.S2Compression
	}
	return eachStore(running, func(c *server.FileStoreConfig) {
		if filepath.Base(c.StoreDir) == stream {
			c.Compression = how
		}
	})
}

// eachStore calls f with the configuration of each file-backed stream, holding the store's lock.
//
// The server does not expose [server.FileStoreConfig], so eachStore reaches it through unexported
// fields. It checks each field's name and type, and reads the field under its lock.
func eachStore(running *server.Server, f func(*server.FileStoreConfig)) error {
	account, err := running.LookupAccount(LedgerAccount)
	if err != nil {
		return err
	}
	var js any
	var streams []any
	found := withLockedField(account, "js", reflect.Pointer, func(v reflect.Value) { js = v.Interface() }) &&
		withLockedField(js, "streams", reflect.Map, func(v reflect.Value) {
			for _, stream := range v.Seq2() {
				streams = append(streams, stream.Interface())
			}
		})
	for _, stream := range streams {
		has, ok := stream.(interface{ Store() server.StreamStore })
		if !ok {
			return errNoFileStoreSettings
		}
		if store := has.Store(); store != nil && store.Type() == server.FileStorage {
			var config *server.FileStoreConfig
			withLockedField(store, "fcfg", reflect.Struct, func(v reflect.Value) {
				if config, _ = v.Addr().Interface().(*server.FileStoreConfig); config != nil {
					f(config)
				}
			})
			found = found && config != nil
		}
	}
	if !found {
		return errNoFileStoreSettings
	}
	return nil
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
