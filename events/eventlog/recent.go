package eventlog

import (
	"context"

	"github.com/effectd/effectd/events"
)

// Recent returns the entry with the given digest, if this process has cached it. A cache hit does
// not prove that the entry is in the log, so the caller must have obtained the digest from a
// trusted source.
func (s *Stream) Recent(sum events.Digest) (events.Stored, bool) { return s.opener.cache.get(sum) }

// Recent is like [Stream.Recent].
func (m *Memory) Recent(sum events.Digest) (events.Stored, bool) { return m.opener.cache.get(sum) }

// A Tip identifies an entry that is known to be in the log.
type Tip struct {
	Seq    uint64
	SHA256 events.Digest
}

// Since is like [Log.Read], but it does not return any entries after the given tip. To avoid
// reading entries that are already cached, it follows the hash chain backward from the tip and
// looks up each entry in the cache.
func Since(ctx context.Context, log interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
	Recent(events.Digest) (events.Stored, bool)
}, from uint64, to Tip, limit int) ([]events.Stored, error) {
	behind := to.Seq - from + 1
	if behind > maxCacheEntries {
		return log.Read(ctx, from, limit)
	}
	entries := make([]events.Stored, behind)
	sum := to.SHA256
	for i := len(entries) - 1; i >= 0; i-- {
		e, known := log.Recent(sum)
		if !known {
			if limit <= 0 || limit > i {
				limit = i + 1 // read only the entries that are not cached
			}
			return log.Read(ctx, from, limit)
		}
		entries[i], sum = e, e.Prev
	}
	return entries, nil
}
