package operation

import (
	"crypto/sha256"
	"runtime"
	"sync"
	"weak"
)

// Compiled contracts are cached because the same source is compiled repeatedly: every replay of the
// log needs the same contracts, and the operation files are compiled again at every startup. A
// contract stays in the cache for as long as something else references it.

// contractCache indexes contracts by source and log format.
var contractCache sync.Map // maps cacheKey to cacheEntry

type cacheKey struct {
	format int
	sha256 [sha256.Size]byte
}

// A cacheEntry holds a weak pointer to a cached contract.
type cacheEntry struct {
	contract weak.Pointer[Contract]
	proposed bool // whether the source also passed the stricter checks of [Propose]
}

// loadCached returns the cached contract for the given source, or nil if there is none. The
// returned contract's File field is set to `file`.
func loadCached(format int, file string, source []byte, proposed bool) *Contract {
	k, ok := contractCache.Load(cacheKey{format, sha256.Sum256(source)})
	if !ok || proposed && !k.(cacheEntry).proposed {
		return nil
	}
	c := k.(cacheEntry).contract.Value()
	if c == nil || c.File == file {
		return c
	}
	named := *c
	named.File, named.original = file, c
	return &named
}

// storeCached adds c to the cache. The cache entry is dropped when c is garbage-collected.
func storeCached(format int, c *Contract, proposed bool) {
	key := cacheKey{format, sha256.Sum256([]byte(c.Text))}
	k := cacheEntry{weak.Make(c), proposed}
	contractCache.Store(key, k)
	runtime.AddCleanup(c, func(k cacheEntry) { contractCache.CompareAndDelete(key, k) }, k)
}
