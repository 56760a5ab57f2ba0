package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Page limits.
const (
	defaultPageSize = 50
	maxPageSize     = 500
	// limits the total size of the listed effects' events, so that a reply fits in one message
	maxPageBytes = 512 << 10
	// maximum number of effects to scan before returning the page with a cursor
	maxScannedPerPage = 10_000
	// A collected effect counts as this many, because it is read from the log.
	collectedScanCost = 100
)

// list handles `effect.list` requests. It returns the effects that the caller is allowed to see,
// newest first. A page can have a cursor to further results even if it is not full, or is empty.
func (q *Queries) list(ctx context.Context, c aggregate.Caller, r wire.ListRequest) (any, *wire.Error) {
	limit, refusal := resolvePageLimit(r.Limit, defaultPageSize)
	if refusal != nil {
		return nil, refusal
	}
	f, refusal := q.newListFilter(c, r)
	if refusal != nil {
		return nil, refusal
	}
	if r.Subtasks && r.TaskID != "" {
		f.subtree = &subtree{tenant: c.Tenant, root: r.TaskID}
	}
	before, refusal := f.parseCursor(r.Cursor)
	if refusal != nil {
		return nil, refusal
	}
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	user, known := q.projection.State().User(c.Actor())
	if !known {
		return nil, wire.NotInTable()
	}
	f.ownOnly = user.Role == events.RoleProducer
	if f.selectsConcerns() {
		return q.listConcerns(ctx, &f, before, limit)
	}
	var out *page[*wire.Effect]
	refusal = q.fillPage(ctx, &f, before, func(s *aggregate.State) pageBuilder {
		s = s.Reading()
		at := q.projection.now(s)
		out = newPage(s, &f, limit, func(e *aggregate.Effect) (*wire.Effect, int64) {
			if f.excludesRecord(e) {
				return nil, 0
			}
			v := s.ListedView(e, at)
			if !f.selects(v) || !s.MaySee(c, e) {
				return nil, 0
			}
			return f.item(v, e)
		})
		switch {
		case f.unindexed.SelectsNotDone():
			out.renderCollected = func(id events.EffectID) (*wire.Effect, int64) { return f.item(f.collectedMatch(s, id, at), nil) }
		case startsFromFields(&r):
			out.renderCollected = func(id events.EffectID) (*wire.Effect, int64) {
				out.scanned += collectedScanCost
				if v := f.fields.collectedView(id); v != nil && f.selects(v) {
					return f.item(v, nil)
				}
				return nil, 0
			}
		}
		return out
	})
	if refusal != nil {
		return nil, refusal
	}
	if err := out.state.Unread(); err != nil {
		return nil, newUnavailableError(err)
	}
	out.MayOmit = f.omissions(out.state, out.isStopped)
	return &out.List, nil
}

// item adds the requested fields to a view that may be nil, and returns its size. e is nil if the effect
// has been collected.
func (f *filter) item(v *wire.Effect, e *aggregate.Effect) (*wire.Effect, int64) {
	if v == nil {
		return nil, 0
	}
	f.fields.show(v, f.request.ShowFields)
	if e == nil {
		return v, int64(len(events.CanonicalOf(v)))
	}
	return v, e.Size // which includes the fields
}

func resolvePageLimit(requested int64, fallback int) (int, *wire.Error) {
	switch {
	case requested == 0:
		return fallback, nil
	case requested > maxPageSize:
		return 0, wire.FieldError(wire.InvalidRequest, "limit", "must be an integer from 1 to 500")
	}
	return int(requested), nil
}

// A pageBuilder fills a page. Both methods return false when the page is full.
type pageBuilder interface {
	add(events.EffectID) bool  // adds the effect to the page if it matches
	skip(events.EffectID) bool // counts an effect that is known not to match
}

// fillPage creates a page builder by calling `begin`, and then feeds the builder candidate effects,
// newest first, until the page is full.
func (q *Queries) fillPage(ctx context.Context, f *filter, before events.EffectID, begin func(*aggregate.State) pageBuilder) *wire.Error {
	err := q.withFilter(ctx, f, func(s snapshot) error {
		page := begin(s.state)
		excludes := func(id events.EffectID, summary []byte) (bool, error) {
			if s.state.InMemory(id) {
				return false, nil
			}
			return f.isExcludedBySummary(s.rows, id, summary)
		}
		if f.unindexed.SelectsNotDone() {
			excludes = newNotDoneScreen(s, f, q.projection.now(s.state)).excludes
		}
		var readErr error
		visit := func(id events.EffectID, value []byte) bool {
			out, err := excludes(id, value)
			readErr = err
			if out || err != nil {
				return err == nil && page.skip(id)
			}
			return page.add(id)
		}
		if startsFromFields(&f.request) {
			f.fields.each(f.span(nil, before), f.operation, func(id events.EffectID) bool { return visit(id, nil) })
			return readErr
		}
		err := scanNewestFirst(s.rows, f.spans(before), visit)
		return errors.Join(err, readErr)
	})
	if err != nil && q.projection.Fault() != nil { // the store has failed, so list from memory
		s := q.projection.State()
		f.fields = nil
		f.subtree.load(s)
		scanLiveNewestFirst(s, before, begin(s).add)
		err = nil
	}
	if err != nil {
		return newUnavailableError(err)
	}
	return nil
}

// A page is a list reply under construction.
type page[T comparable] struct {
	wire.List[T]
	filter *filter
	limit  int
	state  *aggregate.State
	// render converts an effect to a list item. It returns the zero value if the effect does not
	// match the filter.
	render func(*aggregate.Effect) (item T, size int64)
	// renderCollected is like render for a collected effect. If it is nil, those are not listed.
	renderCollected func(events.EffectID) (item T, size int64)
	scanned         int
	isStopped       bool // the page has ended at the scan limit
	bytes           int64
	last            events.EffectID // the last effect that was fully processed
}

func newPage[T comparable](s *aggregate.State, f *filter, limit int, show func(*aggregate.Effect) (T, int64)) *page[T] {
	return &page[T]{List: wire.List[T]{Position: s.Head().Last}, filter: f, limit: limit, state: s, render: show}
}

// countScanned counts an effect toward the page's scan limit. It returns false if the limit has
// already been reached.
func (p *page[T]) countScanned() bool {
	p.scanned++
	if p.scanned > maxScannedPerPage {
		p.Cursor, p.isStopped = p.filter.encodeCursor(p.last), true
		return false
	}
	return true
}

func (p *page[T]) skip(id events.EffectID) bool {
	if !p.countScanned() {
		return false
	}
	p.last = id
	return true
}

// add adds the effect if it matches. It returns false when the page is full.
func (p *page[T]) add(id events.EffectID) bool {
	if !p.countScanned() {
		return false
	}
	var item, none T
	var size int64
	if e := p.state.Effect(id); e != nil {
		item, size = p.render(e)
	} else if p.renderCollected != nil {
		item, size = p.renderCollected(id)
	}
	if item != none && len(p.Items) > 0 && (len(p.Items) == p.limit || p.bytes+size > maxPageBytes) {
		p.Cursor = p.filter.encodeCursor(p.last)
		return false
	}
	p.last = id
	if item != none {
		p.Items = append(p.Items, item)
		p.bytes += size
	}
	return true
}
