package recoverytest

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestFullQueueIsReportedAfterARestart(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "queued_per_principal: 1\n")
	r.WithStore(func(js jetstream.JetStream) {
		testnode.Must(t, site.DiscardResult(js.UpdateStream(t.Context(), intake.Config{QueuedPerPrincipal: 1}.RequestStream())))
	})
	r.AddUser("second", events.RoleProducer)
	r.Start()
	r.OpenTask("shop", 1000)
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 0))
	r.AwaitEmptyQueue()
	r.Restart()
	isWarned := func(user string) bool {
		return slices.ContainsFunc(testnode.MustCall(t, r.UserClient(user).Status).Warnings, func(w string) bool {
			return strings.Contains(w, "without an acknowledgement may be lost") && strings.Contains(w, "main/producer")
		})
	}
	testnode.Eventually(t, "the operator and the producer are warned", func() bool { return isWarned("operator") && isWarned("producer") })
	if isWarned("second") {
		t.Error("another producer is warned, want it to learn nothing")
	}
	if denials := r.ListDenials(); len(denials) != 0 {
		t.Errorf("denials = %+v, want none", denials)
	}

	operator := r.UserClient("operator")
	testnode.Must(t, site.DiscardResult(operator.Pause(t.Context(), wire.PauseRequest{Reason: "review"})))
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 1))
	testnode.Eventually(t, "a queue that stays full needs attention", func() bool {
		return slices.ContainsFunc(testnode.MustCall(t, operator.Attention).Items, func(i wire.AttentionItem) bool {
			return strings.Contains(i.Message, "the queue is full")
		})
	})
}

func TestQueueThatIsOffNeedsAttention(t *testing.T) {
	t.Parallel()
	for _, name := range []string{wire.RequestStream, wire.DenialStream} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := testnode.New(t, testnode.NewService(t))
			js := r.SwitchToExternalServer().Connect()
			t.Cleanup(r.Stop)
			r.Opts.Console = "127.0.0.1:0"
			r.Start()
			r.OpenTask("shop", 1000)
			setSources := func(sources ...*jetstream.StreamSource) {
				c := testnode.MustCall(t, func(ctx context.Context) (jetstream.Stream, error) { return js.Stream(ctx, name) }).CachedInfo().Config
				c.Sources = sources
				testnode.Must(t, site.DiscardResult(js.UpdateStream(t.Context(), c)))
			}
			wantReport := func(words string) {
				t.Helper()
				items := testnode.MustCall(t, r.UserClient("operator").Attention).Items
				if len(items) != 1 || !strings.Contains(items[0].Message, words) || !strings.Contains(items[0].Remedy, "nats stream edit "+name) {
					t.Fatalf("attention = %+v, want one item with %q and the remedy", items, words)
				}
				if troubles := r.Status().Troubles; len(troubles) != 1 || !strings.Contains(troubles[0], name+" mirrors or sources") {
					t.Errorf("troubles = %q, want one that names the source", troubles)
				}
				for _, series := range []string{`effectd_problem{check="queue_off",level="trouble"}`, `effectd_attention{cause="queued",operation=""}`} {
					if got := r.Metric(series); got != "1" {
						t.Errorf("%s = %q, want 1", series, got)
					}
				}
			}
			setSources(&jetstream.StreamSource{Name: "ORDERS"})
			wantReport("will be off")
			r.Restart()
			r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 0))
			wantReport("the request queue is off")

			setSources()
			testnode.Eventually(t, "the queue is served", func() bool { s := r.Status(); return s.Intake.Serving && len(s.Troubles) == 0 })
			testnode.WantSettled(t, r.AwaitQueuedOutcome("r", "0"), events.OutcomeSucceeded)
			if items := testnode.MustCall(t, r.UserClient("operator").Attention).Items; len(items) != 0 {
				t.Errorf("attention = %+v, want nothing", items)
			}
		})
	}
}

// A restored queue has its old size, although the settings omit it, and a paused producer stops nobody else.
func TestRestoredQueueServesOtherProducers(t *testing.T) {
	t.Parallel()
	q := newQueueRollback(t)
	q.AddUser("second", events.RoleProducer)
	q.Start()
	task := testnode.NewTaskOpenRequest("other", 1000)
	task.Holders = append(task.Holders, "main/second")
	testnode.Must(t, site.DiscardResult(q.UserClient("operator").TaskOpen(t.Context(), task)))
	pause := wire.PauseRequest{PauseScope: wire.PauseScope{Principal: "producer"}, Reason: "test"}
	testnode.Must(t, site.DiscardResult(q.UserClient("operator").Pause(t.Context(), pause)))
	enqueue := func(step int) {
		request := testnode.NewQueuedChargeRequest("second", step)
		request.TaskID = "other"
		q.Enqueue("second", request)
	}
	enqueue(0)
	q.BackUp()
	q.Stop()
	q.removeStreams("*")
	q.recoverFrom(q.backup, 0)
	q.WithStore(func(js jetstream.JetStream) {
		stream := testnode.MustCall(t, func(ctx context.Context) (jetstream.Stream, error) { return js.Stream(ctx, wire.RequestStream) })
		if got := stream.CachedInfo().Config.MaxMsgsPerSubject; got != 20_000 {
			t.Errorf("share = %d, want 20000", got)
		}
	})

	q.Start()
	q.resume()
	enqueue(1)
	for _, step := range []string{"0", "1"} {
		testnode.WantSettled(t, q.AwaitQueuedOutcome("second", step), events.OutcomeSucceeded)
	}
	if left, err := os.ReadFile(site.RestoredRequestsFile(q.Dir)); strings.Count(string(left), "\n") != 2 {
		t.Errorf("restored requests = %s (%v), want only the two of the paused producer", left, err)
	}
	q.Restart()
	testnode.Must(t, site.DiscardResult(q.UserClient("operator").Resume(t.Context(), pause)))
	testnode.WantSettled(t, q.AwaitQueuedOutcome("r", "0"), events.OutcomeSucceeded)
	q.service.CheckSends(t, 3)
}
