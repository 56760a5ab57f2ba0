package eventlog

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/events"
)

// message is one stored message as a server returned it.
type message struct {
	seq  uint64
	body []byte
}

// opener turns stored bytes into entries and refuses what L5 names.
type opener struct {
	cache *cache

	mu     sync.Mutex
	ledger events.LedgerID // empty until the first entry
}

func newOpener(ledger events.LedgerID) *opener {
	return &opener{cache: newCache(), ledger: ledger}
}

// open decodes one message, or takes the decoded entry of the same bytes, and keeps
// it for who reads it next.
func (o *opener) open(m message) (events.Stored, error) {
	s, err := o.openOnce(m)
	if err == nil {
		o.cache.put(s)
	}
	return s, err
}

// openOnce is [opener.open] for what need not be kept.
func (o *opener) openOnce(m message) (events.Stored, error) {
	s, known := o.cache.of(m)
	if !known {
		var err error
		if s, err = events.Open(m.body); err != nil {
			return events.Stored{}, Unread(m.seq, err)
		}
	}
	if s.Seq != m.seq {
		return events.Stored{}, distrust(m.seq, "the entry there says it is %d", s.Seq)
	}
	if !o.own(s.LedgerID) {
		return events.Stored{}, distrust(m.seq, "the entry belongs to another ledger")
	}
	return s, nil
}

func (o *opener) own(ledger events.LedgerID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ledger == "" {
		o.ledger = ledger
	}
	return o.ledger == ledger
}

// unroll opens consecutive messages that begin with the one before from (with
// from itself when from is 1). gap is the first sequence that is not where it
// should be, 0 if none; the caller finds out why. The entries before a gap or
// an error are good. With everything, all processors decode.
func (o *opener) unroll(from uint64, msgs []message, everything bool) (out []events.Stored, gap uint64, err error) {
	next, prev := from, events.ZeroDigest
	if from > 1 {
		if len(msgs) == 0 || msgs[0].seq != from-1 {
			return nil, from - 1, nil
		}
		prev, msgs = events.DigestBytes(msgs[0].body), msgs[1:]
	}
	open := func(i int) (events.Stored, error) { return o.open(msgs[i]) }
	switch past := ofThePast(msgs); {
	case past && everything:
		open = o.openAll(msgs)
	case past:
		open = func(i int) (events.Stored, error) { return o.openOnce(msgs[i]) }
	}
	for i, m := range msgs {
		if m.seq != next {
			return out, next, nil
		}
		s, err := open(i)
		if err != nil {
			return out, 0, err
		}
		if err := linked(prev, s); err != nil {
			return out, 0, err
		}
		out, prev, next = append(out, s), s.SHA256, next+1
	}
	return out, 0, nil
}

// ofThePast reports whether messages are too many to be kept. They would take the place of the
// newest entries, and whoever is behind would have to read those, too.
func ofThePast(msgs []message) bool {
	size := 0
	for _, m := range msgs {
		size += len(m.body)
	}
	return len(msgs) > bulk || len(msgs) > 1 && size > bulkBytes
}

// openAll opens many messages on every processor, which is most of the work of reading a
// log, and gives the result of each.
func (o *opener) openAll(msgs []message) func(i int) (events.Stored, error) {
	type result struct {
		events.Stored
		err error
	}
	all := make([]result, len(msgs))
	all[0].Stored, all[0].err = o.openOnce(msgs[0]) // says whose log it is
	var working sync.WaitGroup
	var taken atomic.Int64
	for range min(runtime.GOMAXPROCS(0), len(msgs)) {
		working.Go(func() {
			for i := taken.Add(1); i < int64(len(msgs)); i = taken.Add(1) {
				all[i].Stored, all[i].err = o.openOnce(msgs[i])
			}
		})
	}
	working.Wait()
	return func(i int) (events.Stored, error) { return all[i].Stored, all[i].err }
}

// linked checks that s follows the entry with digest prev.
func linked(prev events.Digest, s events.Stored) error {
	if s.Prev != prev {
		return distrust(s.Seq, "broken chain: it does not follow the entry before it")
	}
	return nil
}
