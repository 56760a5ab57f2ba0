package projector

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants limit the cost of a survey.
const (
	maxSurveyedRows = 150_000
	// The rows of the other indexes have no summary, so each of them costs a lookup. With more rows
	// than this, it is cheaper to scan the creation index.
	maxSurveyedLookups = 10_000
	// maxSurveyedRecords limits the terminal records that are read to check the caller's access.
	maxSurveyedRecords = 2_000
)

// Survey calls visit for every effect that `effect.list` would return on all pages of r, newest
// first. For a terminal effect, it may pass only the fields that a list can filter on. visit must
// not retain its argument.
//
// Survey gives up if there are too many effects to examine. It then returns false, and the effects
// that it has visited say nothing about the others.
func (q *Queries) Survey(ctx context.Context, c aggregate.Caller, r wire.ListRequest, visit func(*wire.Effect)) (complete bool, _ *wire.Error) {
	f, refusal := q.newListFilter(c, r)
	if refusal != nil {
		return false, refusal
	}
	if r.Subtasks && r.TaskID != "" {
		f.subtree = &subtree{tenant: c.Tenant, root: r.TaskID}
	}
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return false, refusal
	}
	user, known := q.projection.State().User(c.Actor())
	if !known {
		return false, wire.NotInTable()
	}
	f.ownOnly = user.Role == events.RoleProducer
	failedReads := q.projection.currentFailedReadCount()
	err := q.withFilter(ctx, &f, func(s snapshot) (err error) {
		if f.lacksIndex(user) {
			return nil
		}
		x := &survey{snapshot: s, filter: &f, now: q.projection.now(s.state), visit: visit, open: ObservableOperations(s.state, user)}
		if f.selectsConcerns() {
			complete, err = x.surveyConcerns(q.newConcernList(s, &f))
			return err
		}
		if f.unindexed.SelectsNotDone() {
			complete, err = x.surveyNotDone()
			return err
		}
		if startsFromFields(&r) {
			complete, err = x.surveyFields()
			return err
		}
		spans, err := x.chooseSpans()
		if err != nil || spans == nil {
			return err
		}
		complete, err = x.scan(spans, x.add)
		return err
	})
	if err == nil && q.projection.currentFailedReadCount() != failedReads {
		err = ErrUnread
	}
	if err != nil {
		return false, newUnavailableError(err)
	}
	return complete, nil
}

// A survey is one run of [Queries.Survey].
type survey struct {
	snapshot
	filter  *filter
	now     events.Instant
	visit   func(*wire.Effect)
	open    map[events.OperationName]bool // the operations whose effects the caller may all see
	summed  bool                          // the scanned index contains the summaries
	records int                           // number of terminal records read so far
	waiting int                           // number of evicted open records read so far
}

func (x *survey) isWithinLimits() bool {
	return x.records <= maxSurveyedRecords && x.waiting <= maxSurveyedLookups
}

// scan calls add for each row, unless that reads too many records.
func (x *survey) scan(spans []span, add func(events.EffectID, []byte) error) (complete bool, _ error) {
	var rowErr error
	err := scanNewestFirst(x.rows, spans, func(id events.EffectID, value []byte) bool {
		rowErr = add(id, value)
		return rowErr == nil && x.isWithinLimits()
	})
	return x.isWithinLimits(), errors.Join(err, rowErr)
}

// surveyFields is [Queries.Survey] for the effects that have some exposed values. It gives up at a
// collected effect, which only a list reads from the log.
func (x *survey) surveyFields() (complete bool, err error) {
	candidates := 0
	complete = true
	x.filter.fields.each(x.filter.span(nil, ""), x.filter.operation, func(id events.EffectID) bool {
		candidates++
		complete = candidates <= maxSurveyedRecords && x.state.Effect(id) != nil
		err = x.add(id, nil)
		return complete && err == nil
	})
	return complete, err
}

// chooseSpans returns the cheapest key ranges that contain all matches, or nil if even those are too
// long.
func (x *survey) chooseSpans() ([]span, error) {
	spans := x.filter.spans("")
	if spans[0].prefix[0] != tableByCreation {
		if few, err := hasAtMostRows(x.rows, spans, maxSurveyedLookups); few || err != nil {
			return spans, err
		}
	}
	spans, x.summed = []span{x.filter.span(creationIndexPrefix(x.filter.caller.Tenant), "")}, true
	if x.state.EffectCount() <= maxSurveyedRows {
		return spans, nil
	}
	if few, err := hasAtMostRows(x.rows, spans, maxSurveyedRows); !few {
		return nil, err
	}
	return spans, nil
}

func hasAtMostRows(rows pebble.Reader, spans []span, most int) (bool, error) {
	for _, s := range spans {
		it, err := rows.NewIter(s.iterOptions())
		if err != nil {
			return false, err
		}
		for valid := it.First(); valid && most >= 0; valid = it.Next() {
			most--
		}
		if err := errors.Join(it.Error(), it.Close()); err != nil {
			return false, err
		}
	}
	return most >= 0, nil
}

// add visits an effect if it matches the filter and the caller may see it.
func (x *survey) add(id events.EffectID, summary []byte) (err error) {
	f := x.filter
	if !x.summed {
		if summary, err = getOptional(x.rows, append(creationIndexPrefix(f.caller.Tenant), id...)); err != nil {
			return err
		}
	}
	var v *wire.Effect
	if len(summary) > 0 {
		if v, err = f.summaries.decode(f.caller.Tenant, summary); err != nil {
			return err
		}
		v.EffectID = id
	}
	if v != nil && f.needsRecord(v) {
		v, summary = nil, nil
		x.records++
	}
	if v == nil {
		if !x.state.InMemory(id) {
			x.waiting++
		}
		if e := x.state.Effect(id); e != nil && !f.excludesRecord(e) {
			v = x.state.ListedView(e, x.now)
		}
	}
	if v != nil && f.selects(v) {
		x.visitIfVisible(v, len(summary) > 0)
	}
	return nil
}

// visitIfVisible visits a live effect if the caller may see it.
func (x *survey) visitIfVisible(v *wire.Effect, isSummary bool) {
	if !x.open[v.Operation] {
		if isSummary {
			x.records++
		}
		if !x.state.MaySee(x.filter.caller, x.state.Effect(v.EffectID)) {
			return
		}
	}
	x.visit(v)
}

// ObservableOperations reports for each operation whether [aggregate.State.MaySee] is true for every
// effect of it, in all versions. That is never known for a producer.
func ObservableOperations(s *aggregate.State, who events.User) map[events.OperationName]bool {
	all := map[events.OperationName]bool{}
	if who.Role != events.RoleOperator && who.Role != events.RoleAuditor && who.Role != events.RoleApprover {
		return all
	}
	for _, o := range s.Operations() {
		if so, seen := all[o.Contract.Name]; so || !seen {
			all[o.Contract.Name] = s.Observable(who, o.Contract.Name, o.Contract.Version, "") == policy.CoversAll
		}
	}
	return all
}
