package effecttest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// As soon as a limit causes effects to be refused, the node reports that the limit has been
// reached, even if a few bytes are still free.
func TestFullLedgerIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, limit := range []string{"live_bytes", "log_bytes"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			r := testnode.New(t, testnode.NewService(t))
			r.WriteFile("effectd.yaml", "limits: {"+limit+": 1MiB}\n")
			r.Start()
			r.OpenTask("shop", 1_000_000)
			n := 0
			fill := func(noteBytes int, trouble string) {
				testnode.Eventually(t, "status reports "+trouble, func() bool {
					n++
					request := testnode.NewChargeRequest("r", fmt.Sprint(n), 1)
					request.Payload = events.Raw(`{"account":"a","amount":1,"note":"` + strings.Repeat("n", noteBytes) + `"}`)
					_, err := r.TrySubmit(request, wire.WaitTerminal)
					if testnode.RefusalCode(err) != wire.CapacityExhausted {
						return false
					}
					troubles := r.Node.Standing().Troubles
					return strings.Contains(troubles, trouble) || strings.Contains(troubles, limit+" are in use")
				})
			}
			fill(50<<10, "capacity_exhausted") // smaller effects still fit
			fill(0, limit+" are in use")
		})
	}
}

// If the NATS server responds to reads but rejects every write, the node reports that it is not
// ready.
func TestUnwritableLogMakesNodeUnready(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	t.Cleanup(r.Stop)
	js := x.Connect()
	stream, err := js.Stream(t.Context(), wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	broken := config
	broken.MaxBytes = int64(stream.CachedInfo().State.Bytes) + 1
	if _, err := js.UpdateStream(t.Context(), broken); err != nil {
		t.Fatal(err)
	}
	// Closing a task skips the capacity check, so the node actually sends the append to the server.
	closeTask := func() error {
		_, err := r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"})
		return err
	}
	testnode.Eventually(t, "the node is not ready", func() bool {
		if closeTask() == nil {
			t.Fatal("the log stored an entry")
		}
		status, text := r.HTTPGet("/readyz")
		return status == http.StatusServiceUnavailable && strings.Contains(text, "the last append failed") &&
			r.Metric(`effectd_problem{check="append",level="trouble"}`) == "1"
	})
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if err := closeTask(); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the node is ready", func() bool { status, _ := r.HTTPGet("/readyz"); return status == http.StatusOK })
}

// When the leader's free disk space is below the reserve, it transfers leadership to the standby.
// Afterward, both nodes report the same status.
func TestUnhealthyLeaderHandsOver(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	r.WriteFile("effectd.yaml", "replicas: 1\ndisk_reserve: 1048576GiB\n")
	r.Start()
	t.Cleanup(r.Stop)
	standby := x.Join(r)
	testnode.Eventually(t, "the healthy node leads", func() bool { return standby.Node.Writes() && !r.Node.Writes() })
	r.Submit("r", "paid")
	for _, node := range []*testnode.Fixture{r, standby} {
		node.AwaitProblem("node " + r.Node.Name() + ": new effects are refused")
	}
	testnode.Eventually(t, "status lists both nodes", func() bool {
		nodes := r.Status().Nodes
		return len(nodes) == 2 && !slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool {
			healthy := n.Node == standby.Node.Name()
			return n.Program == "" || n.Leader != healthy || n.Ready != healthy
		})
	})
}

// If a node starts with an untrusted log and no other node is the leader, the node refuses commands
// and reports why the log is not trusted.
func TestUntrustedNodeRefusesCommandsWithoutLeader(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	r.SwitchToExternalServer()
	if err := os.RemoveAll(filepath.Join(r.Dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	r.Start()
	t.Cleanup(r.Stop)
	testnode.Eventually(t, "the command is refused as untrusted", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := r.UserClient("operator").TaskOpen(ctx, testnode.NewTaskOpenRequest("shop", 1))
		return testnode.RefusalCode(err) == wire.LedgerUntrusted
	})
}

// Notification delivery stays within the server's `max_ack_pending` limit. If a receiver rejects
// notifications, the node reports a problem.
func TestFailingReceiverIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	receiver := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(receiver.Close)
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	x.Stop()
	x.Options.JetStreamLimits.MaxAckPending = 10_000
	x.Start()
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.WriteFile("effectd.yaml", "replicas: 1\nnotify: {url: \""+receiver.URL+"\", on: [approval]}\n")
	r.Start()
	t.Cleanup(r.Stop)
	js := x.Connect()
	testnode.Eventually(t, "the consumer exists", func() bool { _, err := js.Consumer(t.Context(), wire.FeedStream, "notify"); return err == nil })
	if _, err := r.TrySubmit(testnode.NewChargeRequest("r", "large", 2000), wire.WaitNone); err != nil {
		t.Fatal(err)
	}
	r.AwaitProblem("404 Not Found")
}

// The payload store refuses requests before it is completely full.
func TestFullPayloadStoreNeedsAttentionUntilItsLimitIsRaised(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	r.WriteFile("effectd.yaml", "payload_bytes: 1MiB\n")
	r.Opts.Console = "127.0.0.1:0"
	r.Start()
	r.OpenTask("shop", 1_000_000)
	var err error
	for n := 0; n < 20 && err == nil; n++ {
		request := testnode.NewChargeRequest("r", fmt.Sprint(n), 1)
		request.Payload = events.Raw(`{"account":"a","amount":1,"note":"` + strings.Repeat("n", 60<<10) + `"}`)
		_, err = r.TrySubmit(request, wire.WaitTerminal)
	}
	testnode.WantRefusal(t, err, wire.CapacityExhausted)
	r.AwaitProblem("payload store is full")
	reply, err := r.UserClient("operator").Attention(t.Context())
	if err != nil || len(reply.Items) != 1 || !strings.Contains(reply.Items[0].Message, "payload store is full") {
		t.Errorf("attention = %+v, %v; want an item for the payload store", reply.Items, err)
	}

	r.WriteFile("effectd.yaml", "payload_bytes: 4MiB\n")
	r.Restart()
	testnode.Eventually(t, "the raised limit is reported", func() bool {
		return strings.HasPrefix(r.Metric(`effectd_limit_ratio{limit="payload_bytes"}`), "0.2")
	})
}

func TestFullQuotaDoesNotHideAFullPayloadStore(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	r.WriteFile("effectd.yaml", "payload_bytes: 1MiB\nlimits: {prepared_per_principal: 1}\n")
	r.Start()
	r.OpenTask("shop", 1_000_000)
	submit := func(step string) error {
		request := testnode.NewChargeRequest("r", step, 1)
		request.Payload = events.Raw(`{"account":"a","amount":1,"note":"` + strings.Repeat("n", 60<<10) + `"}`)
		_, err := r.TrySubmit(request, wire.WaitTerminal)
		return err
	}
	if _, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "waits", 1)); err != nil {
		t.Fatal(err)
	}
	r.AwaitProblem("prepared_per_principal")
	var err error
	for n := 0; n < 20 && err == nil; n++ {
		err = submit(fmt.Sprint(n))
	}
	testnode.WantRefusal(t, err, wire.CapacityExhausted)
	r.AwaitProblem("payload store is full")
	reply, err := r.UserClient("operator").Attention(t.Context())
	if err != nil || !strings.Contains(fmt.Sprint(reply.Items), "payload store is full") {
		t.Errorf("attention = %+v, %v; want an item for the payload store", reply.Items, err)
	}
}
