package e2e

import (
	"encoding/json/v2"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/alerttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A blockingProxy is a proxy in front of a service. It can block one request until the test
// releases it.
type blockingProxy struct {
	hold    chan struct{} // send on this channel to block the next request
	arrived chan struct{} // signals that the request is blocked
	release chan struct{} // send on this channel to release the blocked request
}

// newBlockingProxy starts a proxy in front of the payment service. It routes requests through the
// proxy by editing the contract that [setUpChargeService] wrote.
func newBlockingProxy(t *testing.T, dir, service string) *blockingProxy {
	t.Helper()
	g := &blockingProxy{make(chan struct{}, 1), make(chan struct{}), make(chan struct{})}
	service = strings.TrimSuffix(service, "/charges")
	forward := testkit.NewForwarder(t, service, nil)
	front := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-g.hold:
			g.arrived <- struct{}{}
			<-g.release
		default:
		}
		forward.ServeHTTP(w, r)
	})
	file := filepath.Join(dir, "operations", "charge.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.ReplaceAll(string(text), service, front.URL)
	// Raise the timeout so that it does not expire while the request is blocked.
	changed = strings.Replace(changed, "timeout: 30s", "timeout: 5m", 1)
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	return g
}

// A running node tolerates jumps of its wall clock. The clock jumps by a day, returns to the
// correct time, and then jumps again and stays there. Throughout, the node must not write while the
// clock is unconfirmed, send an effect twice, lose a result, or reopen a terminal effect.
func TestNodeToleratesWallClockJumps(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const day = 24 * time.Hour
	for name, step := range map[string]time.Duration{"a day forward": day, "a day back": -day} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := newLedgerDir(t)
			service := setUpChargeService(t, dir)
			gate := newBlockingProxy(t, dir, service.URL)
			var clock *wallClock
			serveOn := func() *backgroundCmd {
				return startWithLauncher(t, exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0", "--json"), "", func(c *exec.Cmd) (err error) {
					if clock, err = startWithClock(c); errors.Is(err, errCannotSetClock) {
						t.Skip(err)
					}
					return err
				})
			}
			set := func(to time.Duration) {
				t.Helper()
				if err := clock.setOffset(to); err != nil {
					t.Fatal(err)
				}
			}
			node := serveOn()
			do := func(args ...string) cmdResult {
				t.Helper()
				return effectd(t, append(args, "--data", dir, "--json")...)
			}
			charge := func(id string) []string {
				return []string{"-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, `{"account":"alice","amount":1}`}
			}
			submit := func(id string) cmdResult {
				t.Helper()
				return do(append([]string{"submit", "--wait", "terminal", "--timeout", "50s"}, charge(id)...)...)
			}
			get := func(id events.EffectID, more ...string) wire.Effect {
				t.Helper()
				return decodeJSON[wire.Effect](t, do(append([]string{"get", string(id)}, more...)...))
			}
			distrusted := func() {
				t.Helper()
				for range 2 { // the second request comes after the node has detected the jump
					if r := decodeJSON[wire.ErrorReply](t, submit("later").want(t, int(cli.ExitUnreachable))); r.Error.Code != wire.ClockUntrusted {
						t.Fatalf("error = %+v, want clock_untrusted", r.Error)
					}
				}
				if s := decodeJSON[wire.Status](t, do("ledger", "status").want(t, int(cli.ExitUnreachable))); s.ClockTrusted || !s.Trusted {
					t.Fatalf("status = %+v, want a trusted ledger with an untrusted clock", s)
				}
			}
			do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--expires", "72h").want(t, 0)
			first := decodeJSON[wire.Effect](t, submit("first").want(t, 0))
			held := decodeJSON[wire.Effect](t, do(append([]string{"prepare"}, charge("held")...)...).want(t, 0))

			// The clock jumps while an effect is in flight.
			gate.hold <- struct{}{}
			sent := decodeJSON[wire.Effect](t, do(append([]string{"submit"}, charge("sent")...)...).want(t, 0))
			<-gate.arrived
			set(step)
			distrusted()
			if e := get(held.EffectID); e.State != wire.StatePermitted {
				t.Errorf("the effect expired on an untrusted clock: %+v", e)
			}
			gate.release <- struct{}{}
			distrusted()
			set(0)
			if e := get(sent.EffectID, "--wait", "terminal", "--timeout", "50s"); e.Outcome != events.OutcomeSucceeded {
				t.Fatalf("sent effect = %+v, want succeeded", e)
			}
			if e := get(held.EffectID); e.State != wire.StatePermitted {
				t.Fatalf("held effect = %+v, want permitted", e)
			}

			// The clock jumps again, and this time it does not jump back.
			set(step)
			distrusted()
			do("ledger", "confirm-clock").want(t, 0)
			second := decodeJSON[wire.Effect](t, submit("second").want(t, 0))
			if second.Receipt.CommittedAt < first.Receipt.CommittedAt {
				t.Errorf("ledger time went back from %s to %s", first.Receipt.CommittedAt, second.Receipt.CommittedAt)
			}
			want := wire.StatePermitted
			if step > 0 {
				want = wire.StateRefused
			}
			if e := get(held.EffectID); e.State != want {
				t.Errorf("held effect = %+v, want %s", e, want)
			}

			// Restart the node with the correct clock, keeping the log that it wrote while the
			// clock was wrong.
			if node.signalAndWait(t, syscall.SIGKILL) == 0 {
				t.Fatal("the node exited with code 0 instead of being killed")
			}
			serveOn()
			if step > 0 {
				distrusted()
				do("ledger", "confirm-clock").want(t, 0)
			}
			// A clock that was set forward while the node was down looks like a day of downtime.
			if e := get(held.EffectID); e.State != wire.StateRefused {
				t.Errorf("held effect = %+v, want refused", e)
			}
			began := events.InstantOf(time.Now())
			if third := decodeJSON[wire.Effect](t, submit("third").want(t, 0)); third.CreatedAt.Sub(began).Abs() > time.Hour {
				t.Errorf("created at %s, want the wall clock's %s", third.CreatedAt, began)
			}
			if all, again := service.Charges(); all != 4 || again != 0 {
				t.Errorf("%d charges, %d sent more than once", all, again)
			}
			if r := effectd(t, "verify", "--data", dir).want(t, 0); !strings.Contains(r.out, "Every rule holds") {
				t.Errorf("want verify to report that every rule holds:\n%s", r.out)
			}
		})
	}
}

// When a node's clock jumps by two hours, the clock alert fires. Once the new time has been
// confirmed, the alerts for effects that have been unknown or pending for too long fire. At each
// stage, `ledger status`, `doctor` and /readyz report the same problems as the alerts.
func TestClockJumpFiresClockAndAgeAlerts(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "operations", "charge.yaml"), func(text string) string { return strings.Replace(text, "expires: 10m", "expires: 48h", 1) })
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
		return text + `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("large") forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };
`
	})
	var clock *wallClock
	node := startWithLauncher(t, exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--json"), "", func(c *exec.Cmd) (err error) {
		if clock, err = startWithClock(c); errors.Is(err, errCannotSetClock) {
			t.Skip(err)
		}
		return err
	})
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil {
		t.Fatal(err)
	}
	rules, err := os.ReadFile(programDir + "/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	fires := func(string, ...string) {}
	if tiertest.Pick(false, false, true) { // Prometheus runs only in the soak tier
		fires = alerttest.Watch(t, string(rules), testkit.MetricsTokenFile(ready.Data), ready.MetricsURL).Fires
	}
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	says := func(code, readiness int, words ...string) {
		t.Helper()
		for _, command := range [][]string{{"ledger", "status"}, {"doctor"}} {
			r := do(command...).want(t, code)
			for _, w := range words {
				if !strings.Contains(r.out, w) {
					t.Errorf("the output of %v lacks %q:\n%s", command, w, r.out)
				}
			}
		}
		answer, err := http.Get(strings.TrimSuffix(ready.MetricsURL, "/metrics") + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		if answer.Body.Close(); answer.StatusCode != readiness {
			t.Errorf("/readyz returned %s", answer.Status)
		}
	}
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer", "--expires", "72h").want(t, 0)
	ask := func(id, payload, wait string) wire.Effect {
		t.Helper()
		r := do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", wait, "--timeout", "50s", payload)
		return decodeJSON[wire.Effect](t, r)
	}
	service.LoseNext()
	lost := ask("lost", `{"account":"alice","amount":1}`, "terminal")
	if lost.State != wire.StateUnknown {
		t.Fatalf("%+v", lost)
	}
	if e := ask("waits", `{"account":"alice","amount":2000}`, "none"); e.State != wire.StatePrepared {
		t.Fatalf("%+v", e)
	}
	fires("nothing is old yet")
	says(0, http.StatusOK)
	if err := clock.setOffset(2 * time.Hour); err != nil {
		t.Fatal(err)
	}
	fires("the clock jumps", "EffectdClockNotTrusted")
	says(int(cli.ExitUnreachable), http.StatusServiceUnavailable, "clock")
	do("ledger", "confirm-clock").want(t, 0)
	fires("two hours have passed", "EffectdApprovalWaits", "EffectdUnknownForLong")
	says(0, http.StatusOK, "an effect has been unknown for 2h", "an effect has been awaiting approval for 2h")
	do("acknowledge", string(lost.EffectID), "--reason", "not worth a call").want(t, 0)
	do("withdraw", "--run-id", "r", "--causal-id", "waits").want(t, 0)
	fires("both effects are handled")
}

func TestHintOfExtensionSendsTheWorkThatExpired(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	var clock *wallClock
	k := openScriptedBankWith(t, longLivedInOrder, func(dir string) *backgroundCmd {
		return startWithLauncher(t, exec.Command(testkit.Effectd(t), serveArgs(dir, nil)...), "", func(c *exec.Cmd) (err error) {
			if clock, err = startWithClock(c); errors.Is(err, errCannotSetClock) {
				t.Skip(err)
			}
			return err
		})
	})
	r := k.extendWithWaitingWork(t)
	if err := clock.setOffset(2 * time.Hour); err != nil {
		t.Fatal(err)
	}
	k.awaitOutput(`"clock_trusted":false`, "ledger", "status", "--json")
	k.do("ledger", "confirm-clock", "--json").want(t, 0)
	k.awaitOutput("2 expired", "attention")
	k.do("resume", "--operation", "pay").want(t, 0)
	runPrinted(t, r, "retry", "--yes")
	k.awaitSuccess("a", "b")
	k.wantPaid(1, 400, 700)
}
