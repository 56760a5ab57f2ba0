package reconciler

import (
	"net/http"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
)

const clockWasWrong = "the service has no record of the effect. However, the clock may have been wrong when the effect was " +
	"sent, so the query may have searched the wrong period or come too early. Check the service's records, and settle the effect with evidence"

const clocksDiffer = "the service has no record of the effect. However, the Date header of its response differs from this node's " +
	"clock by more than a minute, so the query may have searched the wrong period. Check both clocks and the service's records"

// findClockDoubt returns the reason why a wrong clock may have made a query miss the effect, or "".
func (r *Reconciler) findClockDoubt(q *runningAttempt, response operation.Response) string {
	if r.hasUncertainSendTime(q.effect) {
		return clockWasWrong
	}
	// Until a wrong clock is corrected, only the service can reveal it.
	mayQueryByTime := strings.Contains(q.contract.Text, "sent_at")
	if date, err := http.ParseTime(response.Headers["date"]); err == nil && mayQueryByTime && date.Sub(r.cfg.Now()).Abs() > time.Minute {
		return clocksDiffer
	}
	return ""
}

// hasUncertainSendTime reports whether e's time in the log may differ from the time of its send. That
// includes every effect while ledger time is ahead by more than the logged offset, as it can be before
// log format 5.
func (r *Reconciler) hasUncertainSendTime(e *aggregate.Effect) bool {
	state := r.ledger.State()
	if r.cfg.WallClock == nil {
		return state.HasUncertainSendTime(e)
	}
	at, _ := r.ledger.Now() // read first, so that a delay cannot look like an offset
	unlogged := at.Sub(r.cfg.WallClock()) - state.Head().Clock.Offset()
	return unlogged > ledger.MaxClockStep || state.HasUncertainSendTime(e)
}
