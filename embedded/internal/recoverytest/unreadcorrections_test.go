package recoverytest

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const heldForCorrections = "cannot read the queued corrections"

// A correctionSite is a ledger on an external server. Its charges wait until the test provides their secret.
type correctionSite struct {
	*testnode.Fixture
	server   *testnode.ExternalServer
	service  *testnode.Service
	js       jetstream.JetStream
	producer *client.Client // stays connected while the node is stopped
}

func newCorrectionSite(t *testing.T) *correctionSite {
	s := &correctionSite{service: testnode.NewService(t)}
	s.Fixture = testnode.New(t, s.service, "method: POST,", `method: POST, headers: {X-Key: "${secret.KEY}"},`,
		"concurrency: 32", "concurrency: 1\nsecrets: [KEY]\nkeep_trying: true\nexpires: 1h", "reconcile:\n", "reconcile:\n  resubmit_same_key: true\n")
	s.AddUser("second", events.RoleProducer)
	s.server = s.SwitchToExternalServer()
	s.js = s.server.Connect()
	t.Cleanup(s.Stop)
	return s
}

func (s *correctionSite) start() {
	s.Start()
	s.producer = s.NewClient("producer")
	task := testnode.NewTaskOpenRequest("shop", 1000)
	task.Holders = append(task.Holders, "main/second")
	testnode.MustOpenTask(s, s.UserClient("operator"), task)
}

func (s *correctionSite) provideSecret() {
	testnode.Must(s, os.MkdirAll(s.OpenHome().SecretsDir(), 0o700))
	s.WriteFile("secrets/KEY", "a-secret-for-tests")
}

func (s *correctionSite) submit(who, step string, cents int) wire.Effect {
	s.Helper()
	e, err := s.UserClient(who).Submit(s.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest(who, step, cents), Wait: wire.WaitAdmitted})
	testnode.Must(s, err)
	return e
}

func (s *correctionSite) queueCorrection(of wire.Effect, cents int) {
	s.Helper()
	corrected := testnode.NewChargeRequest(string(of.RunID), string(of.CausalID), cents)
	testnode.Must(s, site.DiscardResult(s.producer.Queue(s.Context(), wire.SubmitRequest{PrepareRequest: corrected, Replaces: of.EffectID})))
}

// setSources turns the queue off from the node's next start, or on again if there are no sources.
func (s *correctionSite) setSources(stream string, sources ...*jetstream.StreamSource) {
	s.Helper()
	c := testnode.MustCall(s, func(ctx context.Context) (jetstream.Stream, error) { return s.js.Stream(ctx, stream) }).CachedInfo().Config
	c.Sources = sources
	testnode.Must(s, site.DiscardResult(s.js.UpdateStream(s.Context(), c)))
}

func (s *correctionSite) reportsHold(cause string) bool {
	return slices.ContainsFunc(s.Status().Troubles, func(line string) bool {
		return strings.Contains(line, heldForCorrections) && strings.Contains(line, cause)
	})
}

// awaitHold waits until the status reports that e is held because of `cause`.
func (s *correctionSite) awaitHold(e wire.Effect, cause string) {
	s.Helper()
	testnode.Eventually(s, "the hold is reported", func() bool { return s.reportsHold(cause) || s.GetEffect(e.EffectID).State != wire.StateAdmitted })
	if got := s.GetEffect(e.EffectID); got.State != wire.StateAdmitted {
		s.Fatalf("state = %s with %d cents charged, want the effect held", got.State, s.service.TotalCharged())
	}
}

func (s *correctionSite) wantHoldInAttention(cause string) {
	s.Helper()
	items := testnode.MustCall(s, s.UserClient("operator").Attention).Items
	if !slices.ContainsFunc(items, func(i wire.AttentionItem) bool {
		return strings.Contains(i.Message, heldForCorrections) && strings.Contains(i.Message, cause)
	}) {
		s.Errorf("attention = %+v, want an item about the hold that names %q", items, cause)
	}
}

func (s *correctionSite) awaitCharged(cents int64) {
	s.Helper()
	testnode.Eventually(s, "the charges arrive", func() bool { return s.service.TotalCharged() >= cents })
	if got := s.service.TotalCharged(); got != cents {
		s.Fatalf("charged = %d cents, want %d", got, cents)
	}
}

func TestCorrectionInQueueThatIsOffHoldsOnlyItsProducer(t *testing.T) {
	t.Parallel()
	s := newCorrectionSite(t)
	s.start()
	wrong := s.submit("producer", "wrong", 500)
	s.submit("producer", "right", 20)
	s.submit("second", "other", 30)
	s.Stop()
	s.queueCorrection(wrong, 5)
	s.setSources(wire.RequestStream, &jetstream.StreamSource{Name: "ORDERS"})
	s.provideSecret()
	s.Start()

	s.awaitHold(wrong, "mirrors or sources")
	s.wantHoldInAttention("mirrors or sources")
	s.awaitCharged(30)
	s.submit("producer", "new", 1)
	s.awaitCharged(30 + 1)

	s.setSources(wire.RequestStream)
	s.awaitCharged(30 + 1 + 20 + 5)
	testnode.Eventually(t, "the hold is no longer reported", func() bool { return !s.reportsHold("") })
}

// denyQueueAPI makes the server drop the node's requests to the given API subjects, and no others.
func (s *correctionSite) denyQueueAPI(subjects ...string) {
	options := s.server.Options.Clone()
	for _, user := range options.Nkeys {
		if p := user.Permissions; p != nil && p.Publish != nil && slices.Contains(p.Publish.Allow, "$JS.API.>") {
			p.Publish.Deny = append(p.Publish.Deny, subjects...)
		}
	}
	testnode.Must(s, s.server.Server.ReloadOptions(options))
}

func TestQueueThatStopsRespondingHoldsWaitingSends(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newCorrectionSite(t)
	s.start()
	wrong := s.submit("producer", "wrong", 500)
	s.denyQueueAPI("$JS.API.STREAM.INFO."+wire.RequestStream, "$JS.API.STREAM.MSG.GET."+wire.RequestStream)
	s.queueCorrection(wrong, 5)
	s.awaitHold(wrong, wire.RequestStream)

	s.provideSecret()
	s.submit("producer", "new", 1)
	s.awaitCharged(1)
	s.denyQueueAPI()
	s.awaitCharged(1 + 5)
}

// The queue is also off if only the denial stream is unfit, but its corrections can then be trusted.
func TestCorrectionStopsItsRequestWhileDenialsAreOff(t *testing.T) {
	t.Parallel()
	s := newCorrectionSite(t)
	s.start()
	wrong := s.submit("producer", "wrong", 500)
	s.submit("producer", "right", 20)
	s.Stop()
	s.queueCorrection(wrong, 5)
	s.setSources(wire.DenialStream, &jetstream.StreamSource{Name: "ORDERS"})
	s.provideSecret()
	s.Start()
	s.awaitCharged(20)
	s.setSources(wire.DenialStream)
	s.awaitCharged(20 + 5)
}

func TestDamagedRestoredRequestsHoldEarlierSteps(t *testing.T) {
	t.Parallel()
	s := newCorrectionSite(t)
	s.start()
	earlier := s.submit("producer", "earlier", 500)
	s.Stop()
	file := site.RestoredRequestsFile(s.Dir)
	testnode.Must(t, os.WriteFile(file, []byte("damaged\n"), 0o600))
	s.provideSecret()
	s.Start()

	s.awaitHold(earlier, file)
	s.wantHoldInAttention(file)
	s.submit("producer", "new", 1)
	s.awaitCharged(1)
	testnode.Must(t, os.Remove(file))
	s.awaitCharged(1 + 500)
}

// A queue that is off still acknowledges a correction of a step that began later.
func TestStepThatHasWaitedIsHeldForALaterCorrection(t *testing.T) {
	t.Parallel()
	s := newCorrectionSite(t)
	skip := s.UseSkippingClock()
	s.setSources(wire.RequestStream, &jetstream.StreamSource{Name: "ORDERS"})
	s.start()
	first := s.submit("producer", "first", 500)
	s.queueCorrection(first, 5)
	s.awaitHold(first, "mirrors or sources")
	later := s.submit("producer", "later", 300)
	s.queueCorrection(later, 3)
	skip(time.Minute)
	s.provideSecret()
	s.submit("second", "other", 30)
	s.awaitCharged(30)
	s.setSources(wire.RequestStream)
	s.awaitCharged(30 + 5 + 3)
}

func TestOperatorCannotSendPastAnUnreadCorrection(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"resume", "retry", "resubmit"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newCorrectionSite(t)
			s.setSources(wire.RequestStream, &jetstream.StreamSource{Name: "ORDERS"})
			s.provideSecret()
			s.start()
			s.service.SetHandler(testnode.DropConnection)
			wrong := s.AwaitOutcome(s.submit("producer", "wrong", 500).EffectID)
			s.service.SetHandler(nil)
			s.queueCorrection(wrong, 5)
			operator := s.UserClient("operator")
			var err error
			switch name {
			case "resume":
				testnode.Must(t, site.DiscardResult(operator.Pause(t.Context(), wire.PauseRequest{Reason: "review"})))
				_, err = operator.Resume(t.Context(), wire.PauseRequest{Reason: "reviewed"})
			case "retry":
				_, err = operator.RetryEffect(t.Context(), wire.RetryRequest{EffectID: wrong.EffectID})
			case "resubmit":
				_, err = operator.Reconcile(t.Context(), wire.ReconcileRequest{EffectID: wrong.EffectID, Method: events.MethodResubmitSameKey})
			}
			testnode.WantRefusal(t, err, wire.LedgerUnavailable)
		})
	}
}
