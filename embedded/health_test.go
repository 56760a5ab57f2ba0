package embedded_test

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

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// awaitProblem waits until the node reports a problem that contains text.
func (r *fixture) awaitProblem(text string) {
	r.Helper()
	eventually(r, "status reports "+text, func() bool { return strings.Contains(r.node.Standing().Troubles, text) })
}

// As soon as a limit causes effects to be refused, the node reports that the limit has been
// reached, even if a few bytes are still free.
func TestFullLedgerIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, limit := range []string{"live_bytes", "log_bytes"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			r := newFixture(t, newService(t))
			r.writeFile("effectd.yaml", "limits: {"+limit+": 1MiB}\n")
			r.start()
			r.openTask("shop", 1_000_000)
			n := 0
			fill := func(noteBytes int, trouble string) {
				eventually(t, "status reports "+trouble, func() bool {
					n++
					request := newChargeRequest("r", fmt.Sprint(n), 1)
					request.Payload = events.Raw(`{"account":"a","amount":1,"note":"` + strings.Repeat("n", noteBytes) + `"}`)
					_, err := r.trySubmit(request, wire.WaitTerminal)
					if refusalCode(err) != wire.CapacityExhausted {
						return false
					}
					troubles := r.node.Standing().Troubles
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
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	r.opts.Console = "127.0.0.1:0"
	r.start()
	t.Cleanup(r.stop)
	js := x.connect()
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
		_, err := r.userClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"})
		return err
	}
	eventually(t, "the node is not ready", func() bool {
		if closeTask() == nil {
			t.Fatal("the log stored an entry")
		}
		status, text := r.httpGet("/readyz")
		return status == http.StatusServiceUnavailable && strings.Contains(text, "the last append failed") &&
			r.metric(`effectd_problem{check="append",level="trouble"}`) == "1"
	})
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if err := closeTask(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node is ready", func() bool { status, _ := r.httpGet("/readyz"); return status == http.StatusOK })
}

// When the leader's free disk space is below the reserve, it transfers leadership to the standby.
// Afterward, both nodes report the same status.
func TestUnhealthyLeaderHandsOver(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	r.writeFile("effectd.yaml", "replicas: 1\ndisk_reserve: 1048576GiB\n")
	r.start()
	t.Cleanup(r.stop)
	standby := x.join(r)
	eventually(t, "the healthy node leads", func() bool { return standby.node.Writes() && !r.node.Writes() })
	r.submit("r", "paid")
	for _, node := range []*fixture{r, standby} {
		node.awaitProblem("node " + r.node.Name() + ": new effects are refused")
	}
	eventually(t, "status lists both nodes", func() bool {
		nodes := r.status().Nodes
		return len(nodes) == 2 && !slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool {
			healthy := n.Node == standby.node.Name()
			return n.Program == "" || n.Leader != healthy || n.Ready != healthy
		})
	})
}

// If a node starts with an untrusted log and no other node is the leader, the node refuses commands
// and reports why the log is not trusted.
func TestUntrustedNodeRefusesCommandsWithoutLeader(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	r.switchToExternalServer()
	if err := os.RemoveAll(filepath.Join(r.dir, "anchor")); err != nil {
		t.Fatal(err)
	}
	r.start()
	t.Cleanup(r.stop)
	eventually(t, "the command is refused as untrusted", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := r.userClient("operator").TaskOpen(ctx, newTaskOpenRequest("shop", 1))
		return refusalCode(err) == wire.LedgerUntrusted
	})
}

// Notification delivery stays within the server's `max_ack_pending` limit. If a receiver rejects
// notifications, the node reports a problem.
func TestFailingReceiverIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	receiver := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(receiver.Close)
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	x.stop()
	x.options.JetStreamLimits.MaxAckPending = 10_000
	x.start()
	r.writeFile("policy.cedar", largeChargePolicy)
	r.writeFile("effectd.yaml", "replicas: 1\nnotify: {url: \""+receiver.URL+"\", on: [approval]}\n")
	r.start()
	t.Cleanup(r.stop)
	js := x.connect()
	eventually(t, "the consumer exists", func() bool { _, err := js.Consumer(t.Context(), wire.FeedStream, "notify"); return err == nil })
	if _, err := r.trySubmit(newChargeRequest("r", "large", 2000), wire.WaitNone); err != nil {
		t.Fatal(err)
	}
	r.awaitProblem("404 Not Found")
}

func TestDeadServerIsReported(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	r, c := newClusterFixture(t, newService(t))
	r.start()
	c.kill(2)
	r.awaitProblem("only 2 of 3 log replicas are up to date: the NATS server ")
	c.start(2)
	eventually(t, "all copies are current", func() bool { return r.node.Standing().Troubles == "" })
}
