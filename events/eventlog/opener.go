package eventlog

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/events"
)

// A message is a raw stream message, as returned by the server.
type message struct {
	seq  uint64
	body []byte
}

// An entryDecoder decodes stored messages into entries, and verifies that no entry is missing,
// invalid or out of place (invariant L5).
type entryDecoder struct {
	cache *cache

	mu     sync.Mutex
	ledger events.LedgerID // if initially empty, taken from the first entry that is decoded
}

func newEntryDecoder(ledger events.LedgerID) *entryDecoder {
	return &entryDecoder{cache: newCache(), ledger: ledger}
}

// decode decodes a message and adds the entry to the cache for other readers. If the entry is
// already cached, decode skips the decoding.
func (o *entryDecoder) decode(m message) (events.Stored, error) {
	s, err := o.decodeWithoutCaching(m)
	if err == nil {
		o.cache.put(s)
	}
	return s, err
}

// decodeWithoutCaching is like [entryDecoder.decode], but does not add the entry to the cache.
func (o *entryDecoder) decodeWithoutCaching(m message) (events.Stored, error) {
	s, known := o.cache.lookup(m)
	if !known {
		var err error
		if s, err = events.Open(m.body); err != nil {
			return events.Stored{}, Unread(m.seq, err)
		}
	}
	if s.Seq != m.seq {
		return events.Stored{}, distrustf(m.seq, "the stored entry has the wrong sequence number (%d)", s.Seq)
	}
	if !o.matchesLedger(s.LedgerID) {
		return events.Stored{}, distrustf(m.seq, "the entry belongs to another ledger")
	}
	return s, nil
}

func (o *entryDecoder) matchesLedger(ledger events.LedgerID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ledger == "" {
		o.ledger = ledger
	}
	return o.ledger == ledger
}

// decodeChain decodes consecutive messages and verifies their hash chain. Unless `from` is 1, the
// messages must start with the entry just before `from`. If `parallel` is true, bulk reads are
// decoded on all CPUs.
//
// The `gap` result is the first missing sequence number, or 0 if none is missing. It is up to the
// caller to determine the cause of a gap. Any entries that are returned are valid, even if there is
// also a gap or an error.
func (o *entryDecoder) decodeChain(from uint64, msgs []message, parallel bool) (out []events.Stored, gap uint64, err error) {
	prev := events.ZeroDigest
	if from > 1 {
		if len(msgs) == 0 || msgs[0].seq != from-1 {
			return nil, from - 1, nil
		}
		prev, msgs = events.DigestBytes(msgs[0].body), msgs[1:]
	}
	return o.decodeChainAfterDigest(from, prev, msgs, parallel)
}

// decodeChainAfterDigest is like [entryDecoder.decodeChain], but the messages start at the
// requested entry. `prev` is the preceding entry's digest, or empty to skip that check.
func (o *entryDecoder) decodeChainAfterDigest(from uint64, prev events.Digest, msgs []message, parallel bool) (out []events.Stored, gap uint64, err error) {
	next := from
	open := func(i int) (events.Stored, error) { return o.decode(msgs[i]) }
	switch past := isBulkRead(msgs); {
	case past && parallel:
		open = o.decodeInParallel(msgs)
	case past:
		open = func(i int) (events.Stored, error) { return o.decodeWithoutCaching(msgs[i]) }
	}
	for i, m := range msgs {
		if m.seq != next {
			return out, next, nil
		}
		s, err := open(i)
		if err != nil {
			return out, 0, err
		}
		if err := checkLink(prev, s); err != nil && prev != "" {
			return out, 0, err
		}
		out, prev, next = append(out, s), s.SHA256, next+1
	}
	return out, 0, nil
}

// isBulkRead reports whether a batch of messages is too large to cache. Caching the batch would
// evict the newest entries, which lagging readers would then have to read again.
func isBulkRead(msgs []message) bool {
	size := 0
	for _, m := range msgs {
		size += len(m.body)
	}
	return len(msgs) > bulkReadMessages || len(msgs) > 1 && size > bulkReadBytes
}

// decodeInParallel decodes the messages in parallel, because decoding accounts for most of the cost
// of reading a log. It returns a function that looks up the result for msgs[i].
func (o *entryDecoder) decodeInParallel(msgs []message) func(i int) (events.Stored, error) {
	type result struct {
		events.Stored
		err error
	}
	all := make([]result, len(msgs))
	// decode this one first, since it may set the ledger ID
	all[0].Stored, all[0].err = o.decodeWithoutCaching(msgs[0])
	var working sync.WaitGroup
	var taken atomic.Int64
	for range min(runtime.GOMAXPROCS(0), len(msgs)) {
		working.Go(func() {
			for i := taken.Add(1); i < int64(len(msgs)); i = taken.Add(1) {
				all[i].Stored, all[i].err = o.decodeWithoutCaching(msgs[i])
			}
		})
	}
	working.Wait()
	return func(i int) (events.Stored, error) { return all[i].Stored, all[i].err }
}

// checkLink verifies that s follows the entry with digest prev.
func checkLink(prev events.Digest, s events.Stored) error {
	if s.Prev != prev {
		return distrustf(s.Seq, "broken hash chain: the entry does not contain the hash of the previous entry")
	}
	return nil
}
