package offline

import (
	"errors"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// OpenProjection opens a ledger's projection. If the projection is damaged, has a different format
// or belongs to another ledger, it is reset so that it is rebuilt from the log.
func OpenProjection(dir string, of events.LedgerID, opts projector.Options) (*projector.Projection, error) {
	p, err := projector.Open(dir, opts)
	if err == nil {
		if head := p.State().Head(); head.Seq > 0 && head.LedgerID != of {
			err = errors.Join(projector.ErrRebuild, errors.New("the projection belongs to another ledger"), p.Close())
		}
	}
	if !errors.Is(err, projector.ErrRebuild) {
		return p, err
	}
	opts.Logger.Warn("rebuilding the projection", "reason", err)
	if err := projector.Reset(dir, opts); err != nil {
		return nil, err
	}
	return projector.Open(dir, opts)
}
