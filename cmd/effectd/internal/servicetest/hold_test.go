//go:build system || soak

package servicetest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A whole backlog meets nginx while its upstream is down, so every request gets 502. With
// `hold_after`, only a few payments become unknown, and the others are paid once without any help.
func TestNginxOutageCostsFewPayments(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const mostUnknown = 30
	payments, outage := tiertest.Pick(100, 100, 3000), tiertest.Pick(0, 0, 2*time.Minute)
	installedPath(t, "debian/usr/sbin/nginx")
	front, upstream := freeAddress(), freeAddress()
	n := startNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey}, editContract(t, disableAutoReconcile(readBundledContract(t, "card-payment")),
		cardServiceURL, "http://"+front))
	n.mustRun("task", "open", "batch", "--holder", "main/producer", "--expires", "1h", "--budget", "usd_cents=1000000", "--budget", "effects=5000")
	admitPayments(t, n, payments)

	operator := must(client.Open(t.Context(), client.Config{Data: n.dir, User: "operator"}))(t)
	defer operator.Close()
	var status wire.Status
	awaitStatus := func(what string, done func() bool) {
		t.Helper()
		eventually(t, what, func() bool {
			status = must(operator.Status(t.Context()))(t)
			return done()
		})
	}
	startNginx(t, t.TempDir(), front, fmt.Sprintf("server { listen %s; location / { proxy_pass http://%s; } }", front, upstream))
	awaitStatus("the hold", func() bool {
		return slices.ContainsFunc(status.Held, func(h wire.Held) bool { return h.HeldBy == wire.HeldByFailing })
	})
	time.Sleep(outage)

	cards := &cardService{}
	service := &httptest.Server{Listener: must(net.Listen("tcp", upstream))(t), Config: &http.Server{Handler: newRelay(t, cards, nil)}}
	service.Start()
	defer service.Close()
	recovered := time.Now()
	awaitStatus("the backlog to clear", func() bool { return status.Effects[wire.StateAdmitted]+status.Effects[wire.StateDispatched] == 0 })
	unknown := int(status.Effects[wire.StateUnknown])
	t.Logf("%d of %d payments are unknown, and %d were paid within %s of the recovery", unknown, payments, cards.chargeCount(), time.Since(recovered).Round(time.Second))
	if unknown < 5 || unknown > mostUnknown || cards.chargeCount() != payments-unknown {
		t.Errorf("%d unknown and %d paid, want 5 to %d unknown, and the rest of %d paid", unknown, cards.chargeCount(), mostUnknown, payments)
	}
}

func admitPayments(t *testing.T, n *testNode, count int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	producer := must(client.Open(ctx, client.Config{Data: n.dir, User: "producer"}))(t)
	defer producer.Close()
	var group errgroup.Group
	group.SetLimit(32)
	for range count {
		group.Go(func() error {
			run, step := events.RunID("run"), events.CausalID(n.nextStepName())
			_, err := producer.Submit(ctx, wire.SubmitRequest{Wait: wire.WaitAdmitted, PrepareRequest: wire.PrepareRequest{TaskID: "batch", Operation: "card-payment",
				Payload: events.Raw(`{"customer":"erin","amount":5}`), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
			return err
		})
	}
	check(t, group.Wait())
}
