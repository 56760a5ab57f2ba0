package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
)

// RecoverOptions is what a damaged store is filled from.
type RecoverOptions struct {
	Options
	From string // the kind of copy, as the log names it: backup, export, nats
	// AcceptLoss has the ledger go on though something is missing that it did, or its anchor:
	// once its owner has confirmed that, and with all that was open unknown.
	AcceptLoss bool
	// Entries hands out the entries from the first on, in order. It may be called several times.
	Entries func(ctx context.Context, use func(events.Stored) error) error
	// Beside is the directory of a backup, for what is gone of payloads and waiting requests; empty: none.
	Beside string
}

// Recovered is what was done.
type Recovered struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	From     string          `json:"from"`
	LastGood events.Position `json:"last_good"`
	Own      uint64          `json:"own"`               // entries that only the damaged store had
	Damaged  string          `json:"damaged,omitzero"`  // where that store is now
	Fresh    []string        `json:"fresh,omitzero"`    // other streams that were gone, and are empty now
	Store    events.Digest   `json:"store_fingerprint"` // of the new store
	// Unconfirmed: the owner has to confirm that the ledger goes on without what is missing.
	Unconfirmed bool `json:"unconfirmed,omitzero"`
}

// Recover puts the log of a stopped node into a new store: from a copy, and behind its
// end from what the damaged store still has. All that anchor and projection have seen
// must be in it, unchanged, or nothing is changed. An interrupted Recover is begun again.
//
// If o.NATSURL is set, Recover writes the copy to that server instead, and continues as [Adopt].
func Recover(ctx context.Context, o RecoverOptions) (r Recovered, err error) {
	if o.AcceptLoss {
		if err := restoreHome(ctx, o); err != nil {
			return r, fmt.Errorf("recover: %w", err)
		}
	}
	if o.NATSURL != "" {
		return adopt(ctx, o)
	}
	n, err := openStopped(o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.release(ctx)) }()
	refill, mark, err := n.refill(o.From, o.AcceptLoss)
	if err != nil {
		return r, err
	}
	if refill.stores, err = beginStores(n.dir.home, mark.Fingerprint, refill.beyond()...); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	refill.beside = o.Beside
	end, err := refill.run(ctx, o.Entries)
	if err != nil {
		return r, errors.Join(err, refill.stores.abandon())
	}
	if err := refill.noteLoss(); err != nil {
		return r, errors.Join(err, refill.stores.abandon())
	}
	if err := refill.stores.swap(); err != nil {
		return r, err
	}
	if err := n.anchorAt(ctx, end); err != nil {
		return r, err
	}
	err = refill.stores.end()
	r = refill.result(end)
	r.Damaged = refill.stores.aside
	return r, err
}

// refill begins to recover the log, and says what the anchor knows of it.
func (n *stopped) refill(from string, acceptLoss bool) (*refill, anchor.Mark, error) {
	_, _, apart, err := n.dir.home.Place(n.dir.config)
	if err != nil {
		return nil, anchor.Mark{}, err
	}
	f := &refill{n: n, from: from, audit: audit.New(), sha256: events.ZeroDigest, lossy: acceptLoss, doubt: acceptLoss || apart != ""}
	scratch := home.ScratchStore()
	n.dir.onRelease(func(context.Context) error { return scratch.Close() })
	f.audit.Keep(scratch, aggregate.Resident)
	var mark anchor.Mark
	n.anchor, mark, err = n.dir.openAnchor()
	if n.anchor != nil {
		n.dir.onRelease(func(context.Context) error { return n.anchor.Close() })
	}
	if err == nil {
		f.seen, f.anchored = n.witnesses(mark), mark.Fingerprint
	} else if !acceptLoss {
		return nil, mark, incompleteError{err}
	}
	return f, mark, nil
}

// witness is what somebody remembers of the log.
type witness struct {
	who    string
	seq    uint64
	sha256 events.Digest
}

// witnesses are the anchor and, if it can be read, the projection.
func (n *stopped) witnesses(mark anchor.Mark) []witness {
	seen := []witness{{"the anchor", mark.Seq, mark.SHA256}}
	if p, err := projector.Open(n.dir.home.ProjectionDir(), projector.Options{}); err == nil {
		if head := p.State().Head(); head.LedgerID == n.dir.home.LedgerID() {
			seen = append(seen, witness{"the projection", head.Seq, head.SHA256})
		}
		_ = p.Close()
	}
	return seen
}

// refill fills one store, or looks at one that is filled already.
type refill struct {
	n      *stopped
	from   string
	seen   []witness
	stores *stores // nil: the log is in its place
	audit  *audit.Audit
	log    *eventlog.Stream
	last   uint64
	sha256 events.Digest // of entry last
	good   events.Position
	own    uint64
	fresh  []string
	beside string // directory of a backup; empty: none
	// anchored is the fingerprint of the store that the anchor knows.
	anchored events.Digest
	lossy    bool           // what was seen may be missing
	doubt    bool           // the ledger may have done more than this log says
	told     bool           // the log says that already: another node has recovered it
	time     events.Instant // of entry last of the source
}

// run fills the next store and records the recovery there.
func (f *refill) run(ctx context.Context, source func(context.Context, func(events.Stored) error) error) (m anchor.Mark, err error) {
	cfg := f.n.dir.config
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: f.stores.next, Unsynced: true, Logger: f.n.dir.opts.Logger})
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, server.Shutdown(context.WithoutCancel(ctx))) }()
	conn, err := server.Conn(ctx, natsserver.Ledger)
	if err != nil {
		return m, err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return m, err
	}
	if f.log, err = eventlog.Create(ctx, js, eventlog.Config{LedgerID: f.n.dir.home.LedgerID(), MaxBytes: int64(cfg.Limits.LogBytes), Compression: compression(cfg.Compression)}); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := f.others(ctx, js, 1); err != nil {
		return m, err
	}
	if err := source(ctx, func(s events.Stored) error { return f.add(ctx, s) }); err != nil {
		return m, fmt.Errorf("recover from %s: %w", f.from, err)
	}
	if err := f.salvage(ctx); err != nil {
		return m, err
	}
	if err := f.judge(); err != nil {
		return m, err
	}
	if m, err = f.record(ctx); err != nil {
		return m, err
	}
	return m, f.stores.mark(m.Fingerprint)
}

// others makes the streams beside the log that are gone. A ledger from before there were
// protected payloads has no key, and no stream for them.
func (f *refill) others(ctx context.Context, js jetstream.JetStream, replicas int) error {
	cfg := f.n.dir.config
	in := intakeConfig(cfg, replicas)
	creates := map[string]func() error{
		wire.RequestStream: func() error { return second(js.CreateStream(ctx, in.RequestStream())) },
		wire.DenialStream:  func() error { return second(js.CreateStream(ctx, in.DenialStream())) },
	}
	if key, err := payloadKey(f.n.dir.home); err == nil {
		creates[wire.PayloadStream] = func() error { return sealed.Create(ctx, js, sealedConfig(cfg, replicas), key) }
	}
	for name, create := range creates {
		_, err := js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			f.fresh = append(f.fresh, name)
			err = create()
		}
		if err != nil {
			return fmt.Errorf("recover %s: %w", name, err)
		}
	}
	slices.Sort(f.fresh)
	return f.restoreBeside(ctx, js)
}

func second[T any](_ T, err error) error { return err }

// add puts the next entry into the store, if it is the one that was there.
func (f *refill) add(ctx context.Context, s events.Stored) error {
	switch {
	case s.LedgerID != f.n.dir.home.LedgerID():
		return distrust(s.Seq, "it belongs to another ledger")
	case s.Seq != f.last+1:
		return distrust(f.last+1, "missing")
	}
	for _, w := range f.seen {
		if s.Seq == w.seq && s.SHA256 != w.sha256 && !f.lossy {
			return incompleteError{distrust(s.Seq, "it is not the one that "+w.who+" has seen")}
		}
	}
	f.audit.Entry(s)
	if err := f.audit.Unread(); err != nil {
		return err
	}
	if f.stores != nil {
		if err := f.log.Append(ctx, s); err != nil {
			return err
		}
	}
	f.time = s.Time
	f.last, f.sha256, f.good = s.Seq, s.SHA256, events.Position{Seq: s.Seq, Index: len(s.Events) - 1}
	return nil
}

// salvage adds the entries behind the end of the source that a copy of the damaged store still has. It
// stops at the first damage; [refill.judge] decides whether that is enough.
func (f *refill) salvage(ctx context.Context) error {
	n := f.n
	conns, err := n.connectToCopy(ctx, f.stores.damaged())
	if err != nil {
		n.dir.opts.Logger.Warn("nothing is taken from the damaged store", "error", err)
		return ctx.Err()
	}
	js, err := jetstream.New(conns.ledger)
	if err != nil {
		return err
	}
	log, err := eventlog.Salvage(ctx, js, eventlog.Config{LedgerID: n.dir.home.LedgerID()})
	for err == nil {
		var entries []events.Stored
		entries, err = log.Read(ctx, f.last+1, 0)
		for _, s := range entries {
			if s.Prev != f.sha256 {
				return nil // another log than the source's
			}
			if err := f.add(ctx, s); err != nil {
				return err
			}
			f.own++
		}
		if len(entries) == 0 {
			break
		}
	}
	if errors.Is(err, events.ErrNewer) { // going on without such an entry would lose it
		return fmt.Errorf("recover: the damaged store: %w", err)
	}
	if err != nil {
		n.dir.opts.Logger.Warn("the damaged store has nothing more", "error", err)
	}
	return ctx.Err()
}

// judge refuses a log that lacks what was seen of it, and one with entries behind the anchor that no
// ledger could have written. Entries up to the anchor are this ledger's own, whatever an audit finds.
func (f *refill) judge() error {
	if f.last == 0 {
		return distrust(1, "nothing is left of the log")
	}
	for _, w := range f.seen {
		if f.last < w.seq && !f.lossy {
			return incompleteError{distrust(f.last+1, fmt.Sprintf("%s ends at %d, %s has seen %d", f.from, f.last, w.who, w.seq))}
		}
	}
	if first := f.audit.Report().First; first != nil && (f.lossy || first.Position.Seq > f.seen[0].seq) {
		return distrust(first.Position.Seq, fmt.Sprintf("%s: %s", first.Code, first.Message))
	}
	return nil
}

// record logs the recovery, as the first thing that is new in the store, and says what
// the anchor is to know of it.
func (f *refill) record(ctx context.Context) (m anchor.Mark, err error) {
	id := f.n.dir.home.LedgerID()
	status, err := f.log.Status(ctx)
	if err != nil {
		return m, err
	}
	state, fingerprint := f.audit.State(), status.Fingerprint(id)
	if state.Head().Fingerprint != fingerprint {
		l := ledger.New(ledger.Config{Writer: events.Incarnation(newID()), Read: now, Entropy: rand.Reader}, f.log, state)
		defer runWriter(context.WithoutCancel(ctx), l)()
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, aggregate.RecoverLedger{From: f.from, Fingerprint: fingerprint, HistoryMissing: f.doubt})); err != nil {
			return m, fmt.Errorf("recover: %w", err)
		}
		state = l.State()
	} else {
		f.told = f.known(fingerprint) && f.anchored != fingerprint
	}
	head := state.Head()
	return anchor.Mark{LedgerID: id, Fingerprint: fingerprint, Seq: head.Seq, SHA256: head.SHA256, Time: events.InstantOf(time.Now())}, nil
}

func (f *refill) result(m anchor.Mark) Recovered {
	return Recovered{LedgerID: string(m.LedgerID), Data: f.n.dir.home.Dir(), From: f.from, LastGood: f.good, Own: f.own, Fresh: f.fresh, Store: m.Fingerprint, Unconfirmed: f.doubt}
}
