// Package renewal reads secrets that another program renews while the node is running.
//
// Invariants:
//
//	N1  A value is returned only if the source supplied it during the same call. A secret that was
//	    removed is never replaced by an earlier value.
//	N2  A secret that is empty, missing or still growing is read again for up to [gracePeriod],
//	    because a program may replace a file in several steps.
//	N3  The values that were replaced most recently can be read under the names that
//	    [operation.FormerSecret] returns, so that they are still scrubbed from responses.
package renewal

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
)

const (
	gracePeriod  = 2 * time.Second
	pollInterval = 20 * time.Millisecond
	// minFormerLen keeps a placeholder or a fragment from being scrubbed out of unrelated text.
	minFormerLen = 8
)

// A Reader reads secrets. It is safe for concurrent use.
type Reader struct {
	// Source returns the present value of a secret.
	Source func(name string) (string, error)
	// IsRenewed reports whether an operation lets another program renew the secret. Other secrets
	// are never waited for.
	IsRenewed func(name string) bool
	// Sizes has the sizes of the secrets' files at the start (see [FileSizes]). The first value that
	// is read has no predecessor, so it is compared with these.
	Sizes map[string]int

	histories sync.Map // *history by name
	former    sync.Map // value by the name that [operation.FormerSecret] returns
}

// FileSizes returns the sizes of the files in a directory, following links. It omits those that it
// cannot inspect, because reading the secret reports the error.
func FileSizes(dir string) map[string]int {
	sizes := map[string]int{}
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := os.Stat(filepath.Join(dir, entry.Name())); err == nil {
			sizes[entry.Name()] = int(info.Size())
		}
	}
	return sizes
}

type history struct {
	mu        sync.Mutex // held while a reader waits for the secret
	last      string
	isMissing bool     // the grace period has passed without a value
	former    []string // newest first
}

// Read returns a secret's value, or the source's error.
func (r *Reader) Read(name string) (string, error) {
	if value, ok := r.former.Load(name); ok {
		return value.(string), nil
	}
	entry, isKnown := r.histories.Load(name)
	if !isKnown {
		if value, err := r.Source(name); err != nil && !r.IsRenewed(name) {
			return value, err
		}
		entry, _ = r.histories.LoadOrStore(name, &history{})
	}
	h := entry.(*history)
	h.mu.Lock()
	defer h.mu.Unlock()
	value, err := r.Source(name)
	isUnchanged := err == nil && value == h.last || err != nil && h.isMissing
	if !isUnchanged && r.IsRenewed(name) {
		value, err = r.awaitComplete(name, value, cmp.Or(len(h.last), r.Sizes[name]))
	}
	h.isMissing = err != nil
	if err == nil && value != h.last {
		r.remember(name, h, value)
	}
	return value, err
}

// awaitComplete reads a changed secret until it appears to be complete (invariant N2). A value that
// is much shorter than usual is probably half written.
func (r *Reader) awaitComplete(name, value string, usualLen int) (_ string, err error) {
	for range gracePeriod / pollInterval {
		time.Sleep(pollInterval)
		before := value
		value, err = r.Source(name)
		isGrowing := len(value) > len(before) && strings.HasPrefix(value, before)
		if err == nil && !isGrowing && len(value) >= usualLen*3/4 {
			break
		}
	}
	return value, err
}

// remember records that value has replaced the last value (invariant N3).
func (r *Reader) remember(name string, h *history, value string) {
	if len(h.last) >= minFormerLen && !slices.Contains(h.former, h.last) {
		h.former = slices.Insert(h.former[:min(len(h.former), operation.MaxFormerSecrets-1)], 0, h.last)
		// Move the oldest first, so that a concurrent reader that counts upwards misses no value.
		for i, former := range slices.Backward(h.former) {
			r.former.Store(operation.FormerSecret(name, i), former)
		}
	}
	h.last = value
}
