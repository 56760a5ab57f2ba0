package leadership

import "context"

// AwaitEntry blocks until [Authority.State] includes the given entry, in either role. It fails only
// if ctx is done.
func (a *Authority) AwaitEntry(ctx context.Context, seq uint64) error {
	for {
		// Get the channels before the check, so that no change is lost.
		roleChanged, stateChanged := a.RoleChanged(), a.Adopted()
		if stateChanged == nil {
			stateChanged = a.remote.Load().Advanced()
		}
		if a.State().Seq() >= seq {
			return nil
		}
		select {
		case <-roleChanged:
		case <-stateChanged:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
