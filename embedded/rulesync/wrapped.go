package rulesync

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// retireWrapped retires the operations that `effectd wrap` has registered, which also ends their
// waiting calls. It returns an error only if no leader has decided. A refusal does not stop the node,
// because the dispatcher never sends such a call.
func (s *Syncer) retireWrapped(ctx context.Context) error {
	var all errgroup.Group
	all.SetLimit(maxConcurrentRegistrations)
	for _, o := range s.cfg.Ledger.State().Operations() {
		if c := o.Contract; c.Wrapped != nil && !o.Retired {
			all.Go(func() error {
				s.cfg.Logger.Warn("retiring a wrapped tool, which cancels its waiting calls; run effectd unwrap FILE, and then effectd guard FILE --write",
					"operation", c.Name, "version", c.Version)
				return s.submit(ctx, aggregate.RetireOperation{Name: c.Name, Version: c.Version,
					Attribution: events.Attribution{By: "effectd", Reason: "wrap was removed"}})
			})
		}
	}
	err := all.Wait()
	if err == nil || isUndecided(err) {
		return err
	}
	s.cfg.Logger.Error("cannot retire the wrapped tools until the next start; their calls are not sent", "error", err)
	return nil
}
