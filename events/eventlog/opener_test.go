package eventlog

import (
	"fmt"
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

// Parallel decoding returns the same entries and the same first error as sequential decoding
// (invariant L5).
func TestParallelDecodingMatchesSequential(t *testing.T) {
	good := make([]message, 100)
	for i, e := range newTestEntries(len(good), "a", 0) {
		good[i] = message{e.Seq, e.Body}
	}
	foreign := newTestEntry(nil, "b", 0).Entry
	foreign.Seq, foreign.LedgerID = 41, "01OTHER"
	for name, change := range map[string]func([]message) []message{
		"good":    func(m []message) []message { return m },
		"gap":     func(m []message) []message { return slices.Delete(m, 40, 41) },
		"damaged": func(m []message) []message { m[40].body, m[60].body = []byte("{"), nil; return m },
		"foreign": func(m []message) []message { m[40].body = events.Seal(foreign).Body; return m },
		"other":   func(m []message) []message { m[40].body = m[41].body; return m },
	} {
		t.Run(name, func(t *testing.T) {
			msgs := change(slices.Clone(good))
			want, wantGap, wantErr := newEntryDecoder("").decodeChain(1, msgs, false)
			got, gap, err := newEntryDecoder("").decodeChain(1, msgs, true)
			if gap != wantGap || fmt.Sprint(err) != fmt.Sprint(wantErr) {
				t.Errorf("gap %d, %v instead of gap %d, %v", gap, err, wantGap, wantErr)
			}
			wantEntries(t, got, want)
			if faulty := name != "good"; faulty != (len(got) == 40) {
				t.Errorf("%d entries", len(got))
			}
		})
	}
}

// Reading old entries does not evict the newest entry from the cache, even if each batch consists
// of just a few large entries.
func TestBulkReadsAreNotCached(t *testing.T) {
	var msgs []message
	for _, e := range newTestEntries(2*maxCacheBytes/(bulkReadBytes/2), "a", bulkReadBytes/2) {
		msgs = append(msgs, message{e.Seq, e.Body})
	}
	o := newEntryDecoder("")
	newest, err := o.decode(msgs[len(msgs)-1])
	for i := 0; i+4 < len(msgs) && err == nil; i += 3 {
		_, _, err = o.decodeChain(msgs[i].seq+1, msgs[i:i+4], false)
	}
	if _, cached := o.cache.get(newest.SHA256); err != nil || !cached {
		t.Errorf("cached: %v, %v", cached, err)
	}
}

// A message matches a cached entry only if their bytes are identical. Having the same sequence
// number is not enough (invariant L5).
func TestCacheComparesBodies(t *testing.T) {
	offered, stored := newTestEntry(nil, "a", 0), newTestEntry(nil, "b", 0)
	o := newEntryDecoder("")
	o.cache.put(offered)
	damaged := slices.Clone(offered.Body)
	damaged[0] = '['
	if _, err := o.decode(message{1, damaged}); err == nil {
		t.Error("damaged bytes matched the cached entry")
	}
	for _, want := range []events.Stored{stored, offered, stored} {
		got, err := o.decode(message{1, slices.Clone(want.Body)})
		if err != nil || got.SHA256 != want.SHA256 || got.Writer != want.Writer {
			t.Errorf("got the entry by %s, %v; want the entry by %s", got.Writer, err, want.Writer)
		}
	}
	for _, e := range newTestEntries(2*maxCacheEntries, "a", 0) {
		o.cache.put(e)
	}
	if len(o.cache.at) > maxCacheEntries {
		t.Errorf("%d sequences are kept", len(o.cache.at))
	}
}
