package main

import (
	"errors"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/alerttest"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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
	node := startWithLauncher(t, exec.Command(effectdBinaryPath(t), "serve", "--data", dir, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--json"), "", func(c *exec.Cmd) (err error) {
		if clock, err = startWithClock(c); errors.Is(err, errCannotSetClock) {
			t.Skip(err)
		}
		return err
	})
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil {
		t.Fatal(err)
	}
	rules, err := monitoringFiles.ReadFile("monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	fires := func(string, ...string) {}
	if tiertest.Pick(false, false, true) { // Prometheus runs only in the soak tier
		fires = alerttest.Watch(t, string(rules), ready.MetricsURL).Fires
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
	says(int(exitUnreachable), http.StatusServiceUnavailable, "clock")
	do("ledger", "confirm-clock").want(t, 0)
	fires("two hours have passed", "EffectdApprovalWaits", "EffectdUnknownForLong")
	says(0, http.StatusOK, "an effect has been unknown for 2h", "an effect has been awaiting approval for 2h")
	do("acknowledge", string(lost.EffectID), "--reason", "not worth a call").want(t, 0)
	do("withdraw", "--run-id", "r", "--causal-id", "waits").want(t, 0)
	fires("both effects are handled")
}
