package embedded_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestFullQueueIsReportedAfterARestart(t *testing.T) {
	t.Parallel()
	r := newFixture(t, newService(t))
	r.writeFile("effectd.yaml", "queued_per_principal: 1\n")
	r.withStore(func(js jetstream.JetStream) {
		must(t, site.DiscardResult(js.UpdateStream(t.Context(), intake.Config{QueuedPerPrincipal: 1}.RequestStream())))
	})
	r.addUser("second", events.RoleProducer)
	r.start()
	r.openTask("shop", 1000)
	r.enqueue("producer", newQueuedChargeRequest("r", 0))
	r.awaitEmptyQueue()
	r.restart()
	isWarned := func(user string) bool {
		return slices.ContainsFunc(mustCall(t, r.userClient(user).Status).Warnings, func(w string) bool {
			return strings.Contains(w, "without an acknowledgement may be lost") && strings.Contains(w, "main/producer")
		})
	}
	eventually(t, "the operator and the producer are warned", func() bool { return isWarned("operator") && isWarned("producer") })
	if isWarned("second") {
		t.Error("another producer is warned, want it to learn nothing")
	}
	if denials := r.listDenials(); len(denials) != 0 {
		t.Errorf("denials = %+v, want none", denials)
	}

	operator := r.userClient("operator")
	must(t, site.DiscardResult(operator.Pause(t.Context(), wire.PauseRequest{Reason: "review"})))
	r.enqueue("producer", newQueuedChargeRequest("r", 1))
	eventually(t, "a queue that stays full needs attention", func() bool {
		return slices.ContainsFunc(mustCall(t, operator.Attention).Items, func(i wire.AttentionItem) bool {
			return strings.Contains(i.Message, "the queue is full")
		})
	})
}

func TestQueueThatIsOffNeedsAttention(t *testing.T) {
	t.Parallel()
	for _, name := range []string{wire.RequestStream, wire.DenialStream} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newFixture(t, newService(t))
			js := r.switchToExternalServer().connect()
			t.Cleanup(r.stop)
			r.opts.Console = "127.0.0.1:0"
			r.start()
			r.openTask("shop", 1000)
			setSources := func(sources ...*jetstream.StreamSource) {
				c := mustCall(t, func(ctx context.Context) (jetstream.Stream, error) { return js.Stream(ctx, name) }).CachedInfo().Config
				c.Sources = sources
				must(t, site.DiscardResult(js.UpdateStream(t.Context(), c)))
			}
			wantReport := func(words string) {
				t.Helper()
				items := mustCall(t, r.userClient("operator").Attention).Items
				if len(items) != 1 || !strings.Contains(items[0].Message, words) || !strings.Contains(items[0].Remedy, "nats stream edit "+name) {
					t.Fatalf("attention = %+v, want one item with %q and the remedy", items, words)
				}
				if troubles := r.status().Troubles; len(troubles) != 1 || !strings.Contains(troubles[0], name+" mirrors or sources") {
					t.Errorf("troubles = %q, want one that names the source", troubles)
				}
				for _, series := range []string{`effectd_problem{check="queue_off",level="trouble"}`, `effectd_attention{cause="queued",operation=""}`} {
					if got := r.metric(series); got != "1" {
						t.Errorf("%s = %q, want 1", series, got)
					}
				}
			}
			setSources(&jetstream.StreamSource{Name: "ORDERS"})
			wantReport("will be off")
			r.restart()
			r.enqueue("producer", newQueuedChargeRequest("r", 0))
			wantReport("the request queue is off")

			setSources()
			eventually(t, "the queue is served", func() bool { s := r.status(); return s.Intake.Serving && len(s.Troubles) == 0 })
			wantSettled(t, r.awaitQueuedOutcome("r", "0"), events.OutcomeSucceeded)
			if items := mustCall(t, r.userClient("operator").Attention).Items; len(items) != 0 {
				t.Errorf("attention = %+v, want nothing", items)
			}
		})
	}
}

// A restored queue has its old size, although the settings omit it, and a paused producer stops nobody else.
func TestRestoredQueueServesOtherProducers(t *testing.T) {
	t.Parallel()
	q := newQueueRollback(t)
	q.addUser("second", events.RoleProducer)
	q.start()
	task := newTaskOpenRequest("other", 1000)
	task.Holders = append(task.Holders, "main/second")
	must(t, site.DiscardResult(q.userClient("operator").TaskOpen(t.Context(), task)))
	pause := wire.PauseRequest{PauseScope: wire.PauseScope{Principal: "producer"}, Reason: "test"}
	must(t, site.DiscardResult(q.userClient("operator").Pause(t.Context(), pause)))
	enqueue := func(step int) {
		request := newQueuedChargeRequest("second", step)
		request.TaskID = "other"
		q.enqueue("second", request)
	}
	enqueue(0)
	q.backUp()
	q.stop()
	q.removeStreams("*")
	q.recoverFrom(q.backup, 0)
	q.withStore(func(js jetstream.JetStream) {
		stream := mustCall(t, func(ctx context.Context) (jetstream.Stream, error) { return js.Stream(ctx, wire.RequestStream) })
		if got := stream.CachedInfo().Config.MaxMsgsPerSubject; got != 20_000 {
			t.Errorf("share = %d, want 20000", got)
		}
	})

	q.start()
	q.resume()
	enqueue(1)
	for _, step := range []string{"0", "1"} {
		wantSettled(t, q.awaitQueuedOutcome("second", step), events.OutcomeSucceeded)
	}
	if left, err := os.ReadFile(site.RestoredRequestsFile(q.dir)); strings.Count(string(left), "\n") != 2 {
		t.Errorf("restored requests = %s (%v), want only the two of the paused producer", left, err)
	}
	q.restart()
	must(t, site.DiscardResult(q.userClient("operator").Resume(t.Context(), pause)))
	wantSettled(t, q.awaitQueuedOutcome("r", "0"), events.OutcomeSucceeded)
	q.service.checkSends(t, 3)
}
