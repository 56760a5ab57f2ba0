package intake

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// This file lets a producer follow the denials of its queued requests (invariant I18).

// A DenialCursor is a position in the denial stream. It means the same on every node. The zero value
// is the beginning of any stream.
type DenialCursor struct {
	Seq    uint64
	Stream uint32 // derived from the stream's creation time, and never 0
	Sum    uint32 // of the message at Seq, because a stream that was rolled back reuses numbers
}

// missingStream is the [DenialCursor.Stream] while the stream does not exist. Any other value is odd.
const missingStream = 2

func identifyStream(info *jetstream.StreamInfo) uint32 {
	return crc32.ChecksumIEEE(strconv.AppendInt(nil, info.Created.UnixNano(), 10)) | 1
}

// A FollowedDenial is a denial of a queued request that names its step.
type FollowedDenial struct {
	*wire.Denial
	Cursor DenialCursor // continues after this denial
	// IsNewest is set if the request is the step's newest, and is reported beside its effect (invariant I12).
	IsNewest bool
}

// A DenialPage has a producer's denials between two cursors, oldest first.
type DenialPage struct {
	Start, End   DenialCursor
	Denials      []FollowedDenial
	IsCut        bool // further denials follow End
	IsIncomplete bool // denials after the requested cursor may have been dropped
}

// A followIndex lists each producer's denials. The mutex of its [denialIndex] guards it.
type followIndex struct {
	last      DenialCursor // the last message of any kind
	unseen    uint64       // the newest message that was dropped before it was indexed
	producers map[aggregate.Caller]*producerDenials
	count     int
}

type producerDenials struct {
	all     []indexedDenial
	dropped uint64 // the newest denial that has been pruned
}

func (f *followIndex) advance(m *jetstream.RawStreamMsg) {
	if m.Sequence > f.last.Seq+1 {
		f.unseen = m.Sequence - 1
	}
	f.last.Seq, f.last.Sum = m.Sequence, crc32.ChecksumIEEE(m.Data)
}

func (f *followIndex) add(c aggregate.Caller, d indexedDenial) {
	if f.producers == nil {
		f.producers = map[aggregate.Caller]*producerDenials{}
	}
	if f.producers[c] == nil {
		f.producers[c] = &producerDenials{}
	}
	f.producers[c].all = append(f.producers[c].all, d)
	f.count++
}

func (f *followIndex) prune() {
	for _, own := range f.producers {
		own.all = slices.DeleteFunc(own.all, func(d indexedDenial) bool {
			if d.isDropped() {
				own.dropped = max(own.dropped, d.seq)
				f.count--
			}
			return d.isDropped()
		})
	}
}

// followers connects the index with the requests that wait for a denial.
type followers struct {
	notify   atomic.Pointer[func(aggregate.Caller)]
	lastSeen atomic.Int64 // an [events.Instant]
}

// areActive reports whether a request may be waiting.
func (f *followers) areActive(now events.Instant) bool {
	return now < events.Instant(f.lastSeen.Load()).Add(wire.MaxWait+apiTimeout)
}

// OnDenial sets the function that is called when [Intake.DenialsAfter] has a new denial for a
// producer. The function must not block.
func (i *Intake) OnDenial(notify func(aggregate.Caller)) {
	i.indexes.denials.followers.notify.Store(&notify)
}

// RefreshDenials makes [Intake.DenialsAfter] cover the denials that were stored before the call.
func (i *Intake) RefreshDenials(ctx context.Context) error {
	i.indexes.denials.followers.lastSeen.Store(int64(i.denials.now()))
	return i.indexes.denials.refresh(ctx)
}

// refresh is like [tail.catchUp], but notices a replaced stream. If nothing has changed, it costs one call.
func (x *denialIndex) refresh(ctx context.Context) error {
	if !x.tail.js.Conn().IsConnected() {
		return nats.ErrDisconnected
	}
	indexed := x.tail.last.Load() // a later value could be ahead of the stream's state
	var id uint32
	var last uint64
	switch stream, err := x.tail.js.Stream(ctx, wire.DenialStream); {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		id = missingStream
	case err != nil:
		return err
	default:
		id, last = identifyStream(stream.CachedInfo()), stream.CachedInfo().State.LastSeq
	}
	if err := x.attach(ctx, id, last < indexed); err != nil || last <= x.tail.last.Load() {
		return err
	}
	if err := x.tail.catchUp(ctx); err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.follow.last.Seq < last { // the stream has dropped even its newest messages
		x.follow.unseen = last
	}
	return nil
}

// attach records which stream is indexed. If that is another one than before, or has gone backward,
// the index starts again from the first message.
func (x *denialIndex) attach(ctx context.Context, id uint32, isShorter bool) error {
	x.mu.Lock()
	known := cmp.Or(x.follow.last.Stream, id)
	x.follow.last.Stream = known
	x.mu.Unlock()
	if known == id && !isShorter {
		return nil
	}
	return x.tail.rewind(ctx, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		// The entries of x.newest stay, because invariant I11 relies on them, and each use checks them.
		x.follow, x.subjects = followIndex{last: DenialCursor{Stream: id}}, map[string]*uint64{}
	})
}

// DenialsAfter returns up to limit of a producer's denials, as of [Intake.RefreshDenials] or later. It
// reads only those, and at most one other message.
func (i *Intake) DenialsAfter(ctx context.Context, c aggregate.Caller, after DenialCursor, limit int) (DenialPage, error) {
	x := i.indexes.denials
	isReused, err := x.isReused(ctx, after)
	if err != nil {
		return DenialPage{}, err
	}
	page, seqs := x.plan(c, after, isReused, limit)
	messages, errs := make([]*jetstream.RawStreamMsg, len(seqs)), make([]error, len(seqs))
	var reading sync.WaitGroup
	for n, seq := range seqs {
		reading.Go(func() { messages[n], errs[n] = x.tail.get(ctx, wire.DenialStream, beside.Request{Seq: seq}) })
	}
	reading.Wait()
	if err := cmp.Or(errs...); err != nil {
		return DenialPage{}, err
	}
	at := page.Start
	for n, m := range messages {
		at.Seq, at.Sum = seqs[n], 0
		if m == nil {
			page.IsIncomplete = true
			continue
		}
		at.Sum = crc32.ChecksumIEEE(m.Data)
		d, step := parseQueuedDenial(m.Data)
		if d == nil || d.Tenant != c.Tenant || d.Principal != c.Principal { // the stream has just been replaced
			page.IsIncomplete = true
			continue
		}
		page.Denials = append(page.Denials, FollowedDenial{d, at, x.reported(step) == at.Seq})
	}
	// A later page also passes other messages, or their loss would make it incomplete. A first page does
	// not, so that its cursor depends only on the producer's own denials.
	isFirst := after.Stream == 0 && !page.IsIncomplete
	if isFirst || page.IsCut {
		page.End = at
	}
	return page, nil
}

// isReused reports whether the stream has another message at a cursor than the one from which that was made.
func (x *denialIndex) isReused(ctx context.Context, c DenialCursor) (bool, error) {
	x.mu.Lock()
	last := x.follow.last
	x.mu.Unlock()
	if c.Seq == 0 || c == last || c.Stream != last.Stream {
		return false, nil
	}
	m, err := x.tail.get(ctx, wire.DenialStream, beside.Request{Seq: c.Seq})
	return m != nil && crc32.ChecksumIEEE(m.Data) != c.Sum, err
}

// plan returns the sequence numbers of a page's denials, and a page that ends where the stream does. If
// the stream does not continue the cursor, the page starts from the beginning.
func (x *denialIndex) plan(c aggregate.Caller, after DenialCursor, isReused bool, limit int) (page DenialPage, seqs []uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f := &x.follow
	isForeign := after.Stream != 0 && after.Stream != f.last.Stream
	isLost := isReused || isForeign || after.Seq > max(f.last.Seq, f.unseen)
	if isLost {
		after = DenialCursor{}
	}
	after.Stream = f.last.Stream
	own := cmp.Or(f.producers[c], &producerDenials{})
	page = DenialPage{Start: after, End: f.last, IsIncomplete: isLost || after.Seq < max(f.unseen, own.dropped)}
	if f.unseen > f.last.Seq {
		page.End.Seq, page.End.Sum = f.unseen, 0
	}
	rest := own.all[sort.Search(len(own.all), func(n int) bool { return own.all[n].seq > after.Seq }):]
	for _, d := range rest[:min(limit, len(rest))] {
		seqs = append(seqs, d.seq)
	}
	page.IsCut = len(rest) > limit
	return page, seqs
}
