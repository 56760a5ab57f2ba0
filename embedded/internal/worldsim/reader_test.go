package worldsim

import (
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// A reader keeps the projection outside the run's bubble, because its store cannot run on fake time. That
// time stands still while the driver waits for the reader.
type reader struct {
	projection *projector.Projection
	now        events.Instant
	calls      chan func() error
	results    chan error
}

func startReader() *reader {
	r := &reader{calls: make(chan func() error), results: make(chan error)}
	r.open()
	go func() {
		for call := range r.calls {
			r.results <- call()
		}
	}()
	return r
}

func (r *reader) open() {
	// Few records stay in memory, so that the lists also read from the store.
	r.projection = must(projector.Open("projection", projector.Options{FS: vfs.NewMem(), Resident: 4, Now: func() events.Instant { return r.now }}))
}

// resetReader discards the projection.
func (w *world) resetReader() {
	r := w.reader
	r.calls <- func() error {
		defer r.open()
		return r.projection.Close()
	}
	if err := <-r.results; err != nil {
		w.t.Fatalf("closing the projection: %v", err)
	}
}

func (r *reader) stop() {
	close(r.calls)
	_ = r.projection.Close()
}

// read brings the projection up to date, and then lets the reader call f.
func (w *world) read(f func(*projector.Projection) error) {
	r := w.reader
	r.now = events.InstantOf(w.now())
	r.calls <- func() error {
		if err := r.projection.ApplyMany(context.Background(), w.site.log.since(int(r.projection.State().Seq()))); err != nil {
			return err
		}
		return f(r.projection)
	}
	if err := <-r.results; err != nil {
		w.t.Fatalf("reading the projection: %v", err)
	}
}

// list returns all pages of effect.list.
func (w *world) list(f wire.EffectFilter) (all []*wire.Effect) {
	r, by := wire.ListRequest{EffectFilter: f, Limit: 5}, w.operator()
	w.read(func(p *projector.Projection) error {
		serve := projector.NewQueries(p, w.site.log, idleNode{}).Serve()[wire.EffectList]
		for {
			reply, refusal := serve(context.Background(), w.newRequest(by, wire.EffectList, r))
			if refusal != nil {
				return refusal
			}
			page := reply.(*wire.List[*wire.Effect])
			all, r.Cursor = append(all, page.Items...), page.Cursor
			if r.Cursor == "" {
				return nil
			}
		}
	})
	return all
}

// A report is an item of `attention`, with the effects that are listed for it.
type report struct {
	wire.AttentionItem
	effects []*wire.Effect
}

func (r report) String() string { return fmt.Sprint(r.Count, " ", r.Cause) }

func (w *world) readAttention() (all []report) {
	var found attention.Report
	sources, by := attention.Sources{Now: events.InstantOf(w.now())}, w.operator().caller()
	for _, d := range w.denials {
		sources.Denials = append(sources.Denials, &d.Denial)
	}
	w.read(func(p *projector.Projection) (err error) {
		sources.Projection = p
		found, err = sources.Report(context.Background(), &by)
		return err
	})
	for _, item := range found.Reply().Items {
		if item.Cause.ConcernsKeys() {
			all = append(all, report{AttentionItem: item})
			continue
		}
		r := report{item, w.list(wire.EffectFilter{Attention: true, Cause: item.Cause, Absent: item.Absent})}
		r.effects = filter(r.effects, func(v *wire.Effect) bool { return v.Operation == item.Operation })
		if item.Cause != wire.AttentionDenied && int64(len(r.effects)) != item.Count {
			w.violate("X19", "the list has %d effects for the item %v, want its count", len(r.effects), r)
		}
		all = append(all, r)
	}
	return all
}

// An idleNode is a node that has acknowledged nothing, so that a query never waits.
type idleNode struct{}

func (idleNode) Standing() projector.Standing { return projector.Standing{} }
func (idleNode) Acknowledged() uint64         { return 0 }
func (idleNode) Distrust(reason string)       { panic(reason) }
