package operation

import (
	"crypto/sha256"
	"runtime"
	"sync"
	"weak"
)

// Compiled contracts are cached for as long as they are referenced, because every replay of the log
// needs the same contracts, and the operation files are compiled again at every startup.

// contractCache indexes contracts by source and log format.
var contractCache sync.Map // maps cacheKey to cacheEntry

type cacheKey struct {
	format int
	sha256 [sha256.Size]byte
}

// A cacheEntry weakly references a contract.
type cacheEntry struct {
	contract weak.Pointer[Contract]
	proposed bool // the source also passes [Propose]
}

// loadCached returns the cached contract for source, with File set to file. It returns nil on a
// cache miss.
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
