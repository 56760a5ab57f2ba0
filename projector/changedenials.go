package projector

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file adds the denials of a producer's queued requests to its changes (invariant P17).

const (
	// formatWithDenials is the first log format in which pages have denials. An older node may serve an
	// earlier format, and would refuse the cursor.
	formatWithDenials = 9
	// denialTimeout limits how long unreadable denials delay a page of effects.
	denialTimeout = 3 * time.Second
	// denialBytes is an upper bound on the size of a page's denial, apart from its texts.
	denialBytes = 256
)

// A DenialCursor is a position among the denials. Only a [DenialSource] interprets it. The zero value
// is the beginning.
type DenialCursor struct {
	Seq         uint64
	Stream, Sum uint32
}

// A QueuedDenial is the denial of a queued request that names its step.
type QueuedDenial struct {
	*wire.Denial
	Cursor   DenialCursor // continues after this denial
	IsNewest bool         // no later request for the step has been decided; known for `binding_mismatch`
}

// A DenialPage has a producer's denials between two cursors, oldest first.
type DenialPage struct {
	Start, End   DenialCursor
	Denials      []QueuedDenial
	IsCut        bool // further denials follow End
	IsIncomplete bool // denials after the requested cursor may have been dropped
}

// A DenialSource reads the denials of queued requests, which are not in the log.
type DenialSource interface {
	// RefreshDenials makes DenialsAfter cover the denials that were stored before the call.
	RefreshDenials(ctx context.Context) error
	DenialsAfter(ctx context.Context, producer aggregate.Caller, after DenialCursor, limit int) (DenialPage, error)
	// OnDenial sets the function that is called when DenialsAfter has a new denial for a producer.
	OnDenial(func(producer aggregate.Caller))
}

// FollowDenials makes `effect.changes` report denials. Call it before any request is served.
func (q *Queries) FollowDenials(source DenialSource) {
	q.denials = source
	source.OnDenial(q.projection.recent.wakeProducer)
}

// A denialReader reads the denials for one request.
type denialReader struct {
	*Queries
	producer    aggregate.Caller
	isRefreshed bool
}

func (r *denialReader) read(ctx context.Context, after DenialCursor, limit int) (DenialPage, *wire.Error) {
	reading, cancel := context.WithTimeout(ctx, denialTimeout)
	defer cancel()
	var page DenialPage
	var err error
	if !r.isRefreshed {
		err, r.isRefreshed = r.denials.RefreshDenials(reading), true
	}
	if err == nil {
		page, err = r.denials.DenialsAfter(reading, r.producer, after, limit)
	}
	if err != nil {
		return page, wire.NewError(wire.LedgerUnavailable, "this node cannot read the denials of queued requests; retry with the same cursor")
	}
	if len(page.Denials) == 0 {
		return page, nil
	}
	// A denial must be compared with a state that has every decision before it.
	return page, r.requireEntry(ctx, r.node.Acknowledged())
}

// fill adds denials to a page that has all remaining items, and reports whether more are ready. After
// an error, the page and its cursor are unchanged.
func (r *denialReader) fill(ctx context.Context, page *changePage) (hasMore bool, _ *wire.Error) {
	read, refusal := r.read(ctx, page.next.denials, page.limit-len(page.Items))
	if refusal != nil {
		return false, refusal
	}
	s, filled := r.projection.State().Reading(), *page
	filled.Items, filled.next.denials = slices.Clone(page.Items), read.Start
	filled.DeniedIncomplete = page.DeniedIncomplete || read.IsIncomplete
	added := 0
	for _, d := range read.Denials {
		latest := s.LatestAttempt(d.Tenant, d.RunID, d.CausalID)
		if filled.isFull() || r.isAhead(s, s.Effect(latest), page) {
			break
		}
		if err := r.add(s, &filled, d, latest); err != nil {
			return false, newUnavailableError(err)
		}
		filled.next.denials = d.Cursor
		added++
	}
	if err := s.Unread(); err != nil {
		return false, newUnavailableError(err)
	}
	if added == len(read.Denials) {
		filled.next.denials = read.End
	}
	*page = filled
	return read.IsCut || added < len(read.Denials), nil
}

// isAhead reports whether the next page has a change of e, which a denial of its step must follow.
func (r *denialReader) isAhead(s *aggregate.State, e *aggregate.Effect, page *changePage) bool {
	return s.MaySee(r.producer, e) && page.next.through.Less(e.Position)
}

// add adds a denial to the page, unless its step's latest attempt stands for the request.
func (r *denialReader) add(s *aggregate.State, page *changePage, d QueuedDenial, latestID events.EffectID) (err error) {
	var latest changeItem
	if latestID != "" {
		if latest, err = r.projection.findItem(s, r.producer, latestID, r.projection.now(s)); err != nil {
			return err
		}
	}
	entry := wire.DeniedRequest{RunID: d.RunID, CausalID: d.CausalID, Code: d.Code, Field: d.Field, Message: d.Message, Advice: d.Advice}
	size := int64(denialBytes + len(d.RunID) + len(d.CausalID) + len(d.Field) + len(d.Message))
	step := s.Causal(d.Tenant, d.RunID, d.CausalID)
	switch {
	case latest.Effect == nil:
		if step != nil && d.Code == wire.BindingMismatch { // the step has an effect that the caller cannot see
			entry.Advice = wire.AdviceAskOperator
		}
	case d.Continues != "" || d.RetryOf != "" || d.Replaces != "":
		if !isOpenContinuation(s, step, latest.Effect, d.Denial) {
			return nil
		}
		entry.EffectID = latestID
	case d.Code == wire.BindingMismatch && d.IsNewest && !d.Superseded && !s.HasSuperseded(step, d.LatestAttempt):
		// The effect belongs to a different request, so it is listed with the denial, as in `effect.get`.
		latest.Request = &wire.RequestStatus{State: wire.RequestDenied, Code: d.Code, Field: d.Field, Message: d.Message, Advice: d.Advice}
		page.Items = slices.DeleteFunc(page.Items, func(e *wire.Effect) bool { return e.EffectID == latestID })
		page.add(changeItem{latest.Effect, latest.size + size})
		return nil
	default:
		return nil
	}
	page.Denied, page.size = append(page.Denied, entry), page.size+size
	return nil
}

// isOpenContinuation reports whether nothing has since done what a denied retry or correction asked for.
func isOpenContinuation(s *aggregate.State, step *aggregate.Causal, latest *wire.Effect, d *wire.Denial) bool {
	switch {
	case d.Continues == "": // the step had no effect yet, or the denial was stored without the log
		isNamed := latest.EffectID == d.RetryOf && !hasSucceededSince(latest, d.Time)
		return isNamed || latest.EffectID == d.Replaces
	case hasOwnAttempt(s, step, d):
		return latest.EffectID == d.EffectID && !latest.Collected && latest.Receipt == nil
	case d.Replaces != "": // a later retry or success has the uncorrected request
		return !s.HasSuperseded(step, d.Continues)
	}
	return latest.EffectID == d.Continues && !hasSucceededSince(latest, d.Time)
}

// hasOwnAttempt reports whether a denied retry or correction created an attempt, as it does if it only
// exceeds a budget. That attempt can be admitted later.
func hasOwnAttempt(s *aggregate.State, step *aggregate.Causal, d *wire.Denial) bool {
	switch {
	case d.EffectID == "", d.Code == wire.BindingMismatch:
		return false
	case d.Replaces != "":
		return s.HasSuperseded(step, d.Replaces) && !s.HasSuperseded(step, d.EffectID)
	}
	return d.RetryOf != "" && d.RetryOf != d.EffectID
}

// hasSucceededSince reports whether an attempt may have succeeded after the given time.
func hasSucceededSince(e *wire.Effect, at events.Instant) bool {
	mayBeLater := e.Collected || e.UpdatedAt > at
	return mayBeLater && e.Outcome == events.OutcomeSucceeded
}
