package words

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NotDone describes why the step of x is not done. It returns "" if that is not the case.
func NotDone(x *wire.Effect) string {
	if x.NotDone == nil {
		return ""
	}
	switch reason := x.NotDone.Reason; reason {
	case wire.NotDoneFailed:
		return "failed at no cost" + describeNotDoneStatus(x)
	case wire.NotDoneKeyReleased:
		return "key_released by " + nameReleaser(x)
	case events.ReasonClassified:
		return string(events.OutcomeNoEffect) + describeNotDoneStatus(x)
	case events.ReasonReported, events.ReasonReconciled, events.ReasonOperatorEstablished:
		return string(events.OutcomeNoEffect) + ", " + string(reason)
	default:
		return string(reason)
	}
}

func describeNotDoneStatus(x *wire.Effect) string {
	if x.Completion != nil || x.Evidence == nil || x.Evidence.Status == 0 {
		return ""
	}
	return ", " + describeStatus(x.Evidence.Status)
}

// KeylessWarning explains what a list of steps that are not done cannot show without business keys.
const KeylessWarning = "another step may have done the same work, so check before you request it again"

// GapWarning follows "the step is", for a step with [wire.NotDone.BeforeGap].
const GapWarning = "older than a gap in the ledger's history, in which another attempt or step may have performed the action; " +
	"check the service's records before you request it again"
