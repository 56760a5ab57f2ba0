package queue

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// DenialSource returns the denials for `effect.changes`.
func (q *Queue) DenialSource() projector.DenialSource { return denialSource{q.Intake, q} }

type denialSource struct {
	*intake.Intake
	queue *Queue
}

// RefreshDenials ignores a failure on an untrusted ledger, where reads keep working and every page is incomplete.
func (s denialSource) RefreshDenials(ctx context.Context) error {
	if err := s.Intake.RefreshDenials(ctx); err != nil && s.queue.Ledger.Distrusted() == "" {
		return err
	}
	return nil
}

// DenialsAfter omits the requests of an earlier user with the producer's name, and adds the advice.
func (s denialSource) DenialsAfter(ctx context.Context, c aggregate.Caller, after projector.DenialCursor, limit int) (projector.DenialPage, error) {
	read, err := s.Intake.DenialsAfter(ctx, c, intake.DenialCursor(after), limit)
	if err != nil && s.queue.Ledger.Distrusted() != "" {
		return projector.DenialPage{Start: after, End: after}, nil
	}
	page := projector.DenialPage{Start: projector.DenialCursor(read.Start), End: projector.DenialCursor(read.End), IsCut: read.IsCut, IsIncomplete: read.IsIncomplete}
	isOwn := s.queue.newRequestQuery(c, wire.GetRequest{}).IsOwn
	for _, d := range read.Denials {
		if isOwn(cmp.Or(d.QueuedAt, d.Time)) {
			d.Advice = s.queue.deniedStatus(d.Denial).Advice
			page.Denials = append(page.Denials, projector.QueuedDenial{Denial: d.Denial, Cursor: projector.DenialCursor(d.Cursor), IsNewest: d.IsNewest})
		}
	}
	return page, err
}
