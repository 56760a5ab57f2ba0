package reconciler

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const polledContract = `name: asked
version: 1
input: {type: object}
resource: things
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/jobs"}
reconcile:
  query: {url: "http://127.0.0.1:8099/jobs?key=${idempotency_key}"}
  rules:
    - {when: response.status == 202, outcome: succeeded, means: accepted}
    - {when: response.status == 200, outcome: succeeded}
    - {when: response.status == 207, outcome: failed}
  auto_for: 100s
`

// A polledJob is an accepted job whose service answers each poll with the result of `status`.
type polledJob struct {
	*fixture
	polls  []int // the job's age at each poll, in seconds
	status func(age int) int64
}

func newPolledJob(t *testing.T, status func(age int) int64) *polledJob {
	return newJobPolledFor(t, "100s", status)
}

func newJobPolledFor(t *testing.T, autoFor string, status func(age int) int64) *polledJob {
	contract := strings.Replace(polledContract, "100s", autoFor, 1)
	j := &polledJob{fixture: newFixtureWithContract(t, contract, events.MethodQuery), status: status}
	j.respondWith(202, "")
	j.runAttempt(t)
	j.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
		age := int(time.Duration(j.elapsed.Load()) / time.Second)
		j.polls = append(j.polls, age)
		return operation.Response{Status: j.status(age)}, nil
	}
	return j
}

// lead runs the automatic attempts of one leader for the given number of seconds.
func (j *polledJob) lead(t *testing.T, seconds int) { j.leadAndCall(t, seconds, nil) }

// leadAndCall is like lead, and calls each function after its number of seconds.
func (j *polledJob) leadAndCall(t *testing.T, seconds int, after map[int]func()) {
	ctx, stop := context.WithCancel(t.Context())
	go j.Run(ctx, time.Second)
	for i := range seconds {
		j.elapsed.Add(int64(time.Second))
		time.Sleep(time.Second)
		synctest.Wait()
		if f := after[i+1]; f != nil {
			f()
		}
	}
	stop()
	synctest.Wait()
}

// wantLogged checks the results of the polls in the job's record.
func (j *polledJob) wantLogged(t *testing.T, want ...events.AttemptResult) *aggregate.Effect {
	t.Helper()
	e := j.ledger.State().Effect(j.effect)
	var got []events.AttemptResult
	for _, a := range e.Attempts {
		if a.AuthorizedBy == events.SystemActor {
			got = append(got, a.Result)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("logged polls = %v, want %v", got, want)
	}
	return e
}

// The schedule continues after a restart, although the log has none of it (invariant R10).
func TestOnlyFirstAndLastPollAreLogged(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		j := newPolledJob(t, func(age int) int64 { return 202 })
		j.lead(t, 19)
		j.lead(t, 200)
		if want := []int{1, 3, 7, 15, 20, 41, 83, 100}; !slices.Equal(j.polls, want) {
			t.Errorf("polled after %v seconds, want %v", j.polls, want)
		}
		if e := j.wantLogged(t, events.AttemptInconclusive, events.AttemptInconclusive); e.Polling != nil {
			t.Errorf("polling = %+v, want it to have ended", e.Polling)
		}
	})
}

// A job needs attention a minute after its polls stop being answered, whichever leader makes them, and
// only until one is answered.
func TestUnansweredJobNeedsAttention(t *testing.T) {
	const never = 1000
	for name, tc := range map[string]struct {
		from, until int // the ages at which the service responds with 403
		want        []bool
		logged      int
	}{
		"from the first poll": {0, never, []bool{true, true, true, true}, 1},
		"from a later poll":   {100, never, []bool{false, false, true, true}, 2},
		"for a while":         {100, 191, []bool{false, false, true, false}, 3},
		"once":                {127, 128, []bool{false, false, false, false}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				j := newJobPolledFor(t, "1h", func(age int) int64 {
					return map[bool]int64{true: 403, false: 202}[tc.from <= age && age < tc.until]
				})
				var got []bool
				observe := func() {
					now, _ := j.ledger.Now()
					c := j.ledger.State().EndedConcern(j.effect)
					got = append(got, c.From <= now && c.Cause == wire.AttentionUnfinished)
				}
				j.leadAndCall(t, 190, map[int]func(){62: observe, 186: observe, 190: observe})
				j.lead(t, 60)
				if observe(); !slices.Equal(got, tc.want) {
					t.Errorf("needs attention after 62, 186, 190 and 250 seconds = %v, want %v; polls at %v", got, tc.want, j.polls)
				}
				j.wantLogged(t, slices.Repeat([]events.AttemptResult{events.AttemptInconclusive}, tc.logged)...)
				j.wantCleanAudit(t)
			})
		})
	}
}

func TestOperatorsAnsweredQueryEndsAttention(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		j := newJobPolledFor(t, "1h", func(age int) int64 { return map[bool]int64{true: 403, false: 202}[age < 70] })
		j.lead(t, 70)
		now, _ := j.ledger.Now()
		needsAttention := func() bool { return j.ledger.State().ConcernAt(j.effect, aggregate.Wait{}, now) != nil }
		before := needsAttention()
		j.startAttempt(t, events.MethodQuery)
		j.runAttempt(t)
		if after := needsAttention(); !before || after {
			t.Errorf("needs attention before and after the query = %t and %t, want true and false", before, after)
		}
	})
}

// The leader sleeps between the polls of a job, and still makes each poll on time.
func TestLeaderSleepsBetweenPolls(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		j := newPolledJob(t, func(int) int64 { return 202 })
		counted := &countingLedger{Ledger: j.ledger}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go New(j.cfg, counted, j).Run(ctx, 10*time.Millisecond)
		pass := func(seconds int) (clockReadings int64) {
			before := counted.readings.Load()
			for range seconds {
				j.elapsed.Add(int64(time.Second))
				time.Sleep(time.Second)
				synctest.Wait()
			}
			return counted.readings.Load() - before
		}
		pass(20)
		if got := pass(5); got != 5 {
			t.Errorf("clock readings in 5 seconds without a poll = %d, want 5", got)
		}
		pass(10)
		if want := []int{1, 3, 7, 15, 31}; !slices.Equal(j.polls, want) {
			t.Errorf("polled after %v seconds, want %v", j.polls, want)
		}
	})
}

type countingLedger struct {
	*ledger.Ledger
	readings atomic.Int64
}

func (l *countingLedger) Now() (events.Instant, bool) {
	l.readings.Add(1)
	return l.Ledger.Now()
}

func TestConclusivePollIsLogged(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		j := newPolledJob(t, func(age int) int64 { return map[bool]int64{true: 202, false: 207}[age < 10] })
		j.lead(t, 200)
		e := j.wantLogged(t, events.AttemptInconclusive, events.AttemptConclusive)
		if e.Completion == nil || e.Completion.Outcome != events.OutcomeFailed || !slices.Equal(j.polls, []int{1, 3, 7, 15}) {
			t.Errorf("completion %+v after polls at %v, want failed after the poll at 15", e.Completion, j.polls)
		}
	})
}

func TestPollThatNamesAnotherJobIsAContradiction(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		contract := strings.Replace(polledContract, "means: accepted", "means: accepted, provider_ref: response.text", 1)
		j := &polledJob{fixture: newFixtureWithContract(t, contract, events.MethodQuery)}
		j.respondWith(202, "j1")
		j.runAttempt(t)
		j.lead(t, 4)
		j.respondWith(202, "j2")
		j.lead(t, 40)
		e := j.wantLogged(t, events.AttemptInconclusive, events.AttemptInconclusive)
		if len(e.Contradicted) != 1 || e.Contradicted[0].ProviderRef != "j2" || !e.Accepted() {
			t.Errorf("contradictions = %+v, want one for j2 on a job that is still accepted", e.Contradicted)
		}
		j.wantCleanAudit(t)
	})
}

func (j *polledJob) wantCleanAudit(t *testing.T) {
	t.Helper()
	entries, err := j.log.Read(t.Context(), 1, 100)
	check := audit.New()
	for _, entry := range entries {
		check.Entry(entry)
	}
	if first := check.Report().First; err != nil || first != nil {
		t.Errorf("audit: error %v, finding %+v; want neither", err, first)
	}
}

// An operator's attempt starts while a poll that is not logged waits for its response. The poll's
// result either completes the job or contradicts its completion.
func TestUnloggedPollOverlapsOperator(t *testing.T) {
	for _, completes := range []bool{true, false} {
		tiertest.Bubble(t, func(t *testing.T) {
			var j *polledJob
			j = newPolledJob(t, func(age int) int64 {
				if age == 1 {
					return 202
				}
				j.startAttempt(t, events.MethodQuery)
				if completes {
					end := aggregate.EndAttempt{EffectID: j.effect, AttemptID: j.attempt, Result: aggregate.Result{Outcome: events.OutcomeSucceeded,
						Means: events.MeansCompleted, Reason: events.ReasonReconciled, Evidence: events.Evidence{Source: "query", Rule: "reconcile.rules[1]"}}}
					if _, err := j.ledger.Do(t.Context(), rehearsal.Operator.Actor(), end); err != nil {
						t.Error(err)
					}
				}
				return 207
			})
			j.lead(t, 4)
			e := j.wantLogged(t, events.AttemptInconclusive)
			if isContradicted := e.OpenContradictions() == 1; isContradicted != completes || e.Accepted() || e.Running() != nil {
				t.Errorf("the operator completes the job: %t; got %d contradictions, completion %+v", completes, e.OpenContradictions(), e.Completion)
			}
		})
	}
}

// A recordingPacer records its calls, and refuses the turns that have a deadline.
type recordingPacer struct {
	unpaced
	calls []string
}

func (p *recordingPacer) AwaitTurn(_ context.Context, _ *operation.Contract, deadline time.Time) error {
	if !deadline.IsZero() {
		return errors.New("too late")
	}
	p.calls = append(p.calls, "turn")
	return nil
}

func (p *recordingPacer) AwaitSend(context.Context, *operation.Contract) {
	p.calls = append(p.calls, "send")
}

func (p *recordingPacer) Delay(_ *operation.Contract, delay time.Duration) {
	p.calls = append(p.calls, delay.String())
}

func TestEachPollTakesOneTurn(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		j, p := newPolledJob(t, nil), &recordingPacer{}
		j.cfg.Pacer, j.respond = p, func(context.Context, operation.Call, time.Time) (operation.Response, error) {
			return operation.Response{Status: 429, Headers: map[string]string{"retry-after": "9"}}, nil
		}
		j.lead(t, 4)
		if want := []string{"turn", "send", "9s", "turn", "send", "9s"}; !slices.Equal(p.calls, want) {
			t.Errorf("calls = %v, want %v", p.calls, want)
		}
	})
}

func TestAttemptWithoutTurnSendsNothing(t *testing.T) {
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		b := newFixture(t, method)
		b.cfg.Pacer = &recordingPacer{}
		b.runAttempt(t)
		if a := b.ledger.State().Effect(b.effect).Attempts[0]; !a.Unanswered || b.queries+b.sends > 0 {
			t.Errorf("%s: unanswered %t after %d requests, want true after none", method, a.Unanswered, b.queries+b.sends)
		}
	}
}
