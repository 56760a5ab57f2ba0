package words

import (
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ForecastCorrectRequest is like [ForecastCorrection], but also accounts for a late job that r finishes.
func ForecastCorrectRequest(x *wire.Effect, r wire.CorrectRequest) Forecast {
	after := *x
	after.LateJob = x.LateJob && !r.JobFinished
	return ForecastCorrection(&after, r.Cost, r.ReleaseKey)
}

// CheckCorrection reports whether r is already recorded for x, and returns an error if r must not be
// signed. Each statement has the next number, so the ledger cannot recognize a correction that is
// signed again. Without this check, such a repeat could undo a later correction.
func CheckCorrection(x *wire.Effect, r wire.CorrectRequest) (isRepeat bool, refusal *wire.Error) {
	switch {
	case x.Operation == "":
		return false, wire.NewError(wire.IllegalTransition, "the effect has been collected, so its cost can no longer be corrected")
	case x.State == wire.StateUnknown && r.ReleaseKey:
		return false, nil
	case x.State == wire.StateUnknown:
		return false, wire.NewError(wire.IllegalTransition, "the effect's outcome is unknown, so a correction can only record that it "+
			"succeeded and came back, which releases its key")
	case x.State != wire.StateSettled:
		return false, wire.NewError(wire.IllegalTransition, "the effect is "+string(x.State)+", and only a settled effect can be corrected")
	}
	i := slices.IndexFunc(x.Corrections, func(c wire.Correction) bool {
		return maps.Equal(c.Cost, r.Cost) && c.ReleaseKey == r.ReleaseKey && c.JobFinished == r.JobFinished &&
			c.Evidence.SHA256 == events.DigestBytes(r.Evidence)
	})
	if i < 0 {
		return false, nil
	}
	// Later evidence can take a released key back, and closing its alarm does not release the key.
	mayHoldKey := r.ReleaseKey && x.UpdatedAt != x.Corrections[i].At
	hasNewJob := r.JobFinished && x.LateJob
	f := ForecastCorrectRequest(x, r)
	if IsSameCost(f.Before, f.After) && x.ContradictionsOpen == 0 && !mayHoldKey && !hasNewJob && i == len(x.Corrections)-1 {
		return true, nil
	}
	return false, wire.NewError(wire.RevisionMismatch, fmt.Sprintf("this is already recorded as cost correction %d, and the effect has changed since", i+1))
}
