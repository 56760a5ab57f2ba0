package reconciler

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestQueryUnderWrongClockProvesNoAbsence(t *testing.T) {
	const ahead = 8 * time.Hour
	contract := strings.NewReplacer("key=${idempotency_key}", "key=${idempotency_key}&since=${string(int(sent_at))}", "settling_window: 1h", "settling_window: 1ms",
		"- {when: response.status == 404,", "- {when: response.status == 204, outcome: no_effect}\n    - {when: response.status == 404,").Replace(queryContract)
	for name, c := range map[string]struct {
		logged, unlogged, ofService time.Duration
		want                        events.Outcome
	}{
		"a correct clock":       {want: events.OutcomeNoEffect},
		"a confirmed offset":    {logged: ahead},
		"an unlogged offset":    {unlogged: ahead},
		"the service disagrees": {ofService: ahead},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixtureWithContract(t, contract, events.MethodQuery)
			f.cfg.WallClock = func() events.Instant { return f.readClock().Wall.Add(-c.logged - c.unlogged) }
			if c.logged != 0 {
				f.mustDo(t, aggregate.ConfirmClock{Offset: c.logged})
			}
			since := fmt.Sprint("since=", f.ledger.State().Effect(f.effect).Claim.At.Add(-c.logged).Time().Unix())
			f.respond = func(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
				if !strings.HasSuffix(call.URL, since) {
					t.Errorf("URL = %s, want %s", call.URL, since)
				}
				return operation.Response{Status: 204, Headers: map[string]string{"date": f.now.Add(-c.ofService).Format(http.TimeFormat)}}, nil
			}
			if got := f.runAttempt(t).Outcome; got != c.want {
				t.Errorf("outcome = %q, want %q", got, c.want)
			}
		})
	}
}

func TestUnloggedOffsetPreventsResubmission(t *testing.T) {
	f := newFixture(t, events.MethodResubmitSameKey)
	f.cfg.WallClock = func() events.Instant { return f.readClock().Wall.Add(-time.Hour) }
	f.respondWith(200, `{}`)
	if f.runAttempt(t); f.sends != 0 {
		t.Errorf("sends = %d, want 0", f.sends)
	}
}
