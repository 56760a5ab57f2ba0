package natsserver

import (
	"errors"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// cacheExpire is how long a stream keeps a block in memory that nobody reads or writes. With
// the server's ten seconds, each stream that has a reader holds all that was written in ten
// seconds: more than the rest of a busy node.
const cacheExpire = 500 * time.Millisecond

var errNoSettings = errors.New("this version of the NATS server keeps its settings elsewhere")

// BoundCaches has the streams that exist give the memory of new blocks back early. It is done at
// each start; call it again when a stream was made.
func (s *Server) BoundCaches() {
	running := s.nats.Load()
	if running == nil {
		return
	}
	if err := eachStore(running, func(c *server.FileStoreConfig) { c.CacheExpire = cacheExpire }); err != nil {
		s.log.Warn("the NATS server takes more memory under load", "reason", err)
	}
}

// Compress has a stream store its next full blocks with S2, or as they are. By itself the server
// follows the configuration of a stream in that only when it starts.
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

// eachStore calls f with the configuration of each stream on disk, under the lock of its store.
//
// The server has no option that leads to [server.FileStoreConfig], so the way goes through
// fields that it does not export. Each is checked by name and type, and read under its lock.
func eachStore(running *server.Server, f func(*server.FileStoreConfig)) error {
	account, err := running.LookupAccount(LedgerAccount)
	if err != nil {
		return err
	}
	var js any
	var streams []any
	found := locked(account, "js", reflect.Pointer, func(v reflect.Value) { js = v.Interface() }) &&
		locked(js, "streams", reflect.Map, func(v reflect.Value) {
			for _, stream := range v.Seq2() {
				streams = append(streams, stream.Interface())
			}
		})
	for _, stream := range streams {
		has, ok := stream.(interface{ Store() server.StreamStore })
		if !ok {
			return errNoSettings
		}
		if store := has.Store(); store != nil && store.Type() == server.FileStorage {
			var config *server.FileStoreConfig
			locked(store, "fcfg", reflect.Struct, func(v reflect.Value) {
				if config, _ = v.Addr().Interface().(*server.FileStoreConfig); config != nil {
					f(config)
				}
			})
			found = found && config != nil
		}
	}
	if !found {
		return errNoSettings
	}
	return nil
}

// locked calls f with a field of the struct that owner points to, while it holds the mutex mu
// of that struct. It reports false if the struct lacks one of them. Nil has nothing to call f with.
func locked(owner any, name string, kind reflect.Kind, f func(reflect.Value)) bool {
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
