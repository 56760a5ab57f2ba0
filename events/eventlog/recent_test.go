package eventlog

import (
	"context"
	"testing"

	"github.com/effectd/effectd/events"
)

// partlyCachedLog is a log with only some of its entries cached.
type partlyCachedLog struct {
	all   []events.Stored
	known func(seq uint64) bool
	read  int
}

func (p *partlyCachedLog) Read(_ context.Context, from uint64, limit int) ([]events.Stored, error) {
	p.read++
	end := len(p.all)
	if limit > 0 {
		end = min(end, int(from)-1+limit)
	}
	return p.all[from-1 : end], nil
}

func (p *partlyCachedLog) Recent(sum events.Digest) (events.Stored, bool) {
	for _, e := range p.all {
		if e.SHA256 == sum {
			return e, p.known(e.Seq)
		}
	}
	return events.Stored{}, false
}

// Since returns all entries in order, no matter which of them are cached. If the most recent
// entries are cached, it does not read them from the log.
func TestSinceAvoidsReadingCachedEntries(t *testing.T) {
	log := newTestEntries(maxCacheEntries+40, "a", 0)
	last := log[len(log)-1]
	for name, c := range map[string]struct {
		from  uint64
		known func(uint64) bool
		reads int
	}{
		"all known":     {last.Seq - 20, func(uint64) bool { return true }, 0},
		"none known":    {last.Seq - 20, func(uint64) bool { return false }, 3},
		"suffix known":  {last.Seq - 20, func(seq uint64) bool { return seq > last.Seq-15 }, 1},
		"a gap":         {last.Seq - 20, func(seq uint64) bool { return seq != last.Seq-10 }, 2},
		"far behind":    {1, func(uint64) bool { return true }, 5},
		"only the last": {last.Seq, func(uint64) bool { return true }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &partlyCachedLog{all: log, known: c.known}
			var got []events.Stored
			for next := c.from; next <= last.Seq; {
				more, err := Since(t.Context(), p, next, Tip{last.Seq, last.SHA256}, 8)
				if err != nil || len(more) == 0 {
					t.Fatal(next, err)
				}
				got, next = append(got, more...), next+uint64(len(more))
			}
			wantEntries(t, got, log[c.from-1:])
			if p.read != c.reads {
				t.Errorf("the log was read %d times instead of %d", p.read, c.reads)
			}
		})
	}
}
