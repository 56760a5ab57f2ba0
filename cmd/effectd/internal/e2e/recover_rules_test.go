package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const forbidCommits = "\n@id(\"stop\") forbid (principal, action == Action::\"commit\", resource);\n"

func appendToFile(t *testing.T, file, text string) {
	t.Helper()
	editFile(t, file, func(before string) string { return before + text })
}

// trySubmitPayment submits a payment without waiting for its outcome.
func trySubmitPayment(t *testing.T, dir, causal string) cmdResult {
	t.Helper()
	return effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", causal, `{"account":"alice","amount":1}`)
}

// Files that were saved before the log do not bring back a removed user, a laxer policy or a limit.
func TestOutdatedFilesAreNotLoadedAfterRecovery(t *testing.T) {
	t.Parallel()
	dir, service := newShopLedger(t)
	node := serve(t, dir)
	effectd(t, "user", "add", "mallory", "--role", "operator", "--data", dir).want(t, 0)
	nightly := copyKeysAndConfig(t, dir)
	appendToFile(t, filepath.Join(dir, "policy.cedar"), forbidCommits)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(string) string { return "permit_ttl: 77s\n" })
	effectd(t, "user", "remove", "mallory", "--data", dir).want(t, 0)
	export := filepath.Join(t.TempDir(), "log.jsonl")
	effectd(t, "export", "--data", dir, "--out", export).want(t, 0)
	stopNode(t, node)

	effectd(t, "recover", "--data", nightly, "--export", export, "--accept-loss").want(t, 0)
	node = serve(t, nightly)
	// Even an explicit choice of the files does not load outdated ones.
	effectd(t, "ledger", "confirm-place", "--data", nightly, "--rules", "files").want(t, 0).wantStdout(t, "users.yaml is outdated").wantStdout(t, "policy.cedar is outdated")
	if r := trySubmitPayment(t, nightly, "forbidden"); r.code == 0 {
		t.Errorf("the forbidden effect was accepted, want a refusal:\n%s", r.out)
	}
	wantAliceCharged(t, service, 0)
	stopNode(t, node)
	effectd(t, "export", "--data", nightly, "--out", export).want(t, 0)
	log, err := os.ReadFile(export)
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(log), "ledger-recovered")
	for _, change := range []string{"access-changed", "policy-changed", "limits-changed"} {
		if after == "" || strings.Contains(after, change) {
			t.Errorf("the log after the recovery has %s, want no change of the rules:\n%s", change, after)
		}
	}
}

// Files that match no revision may be newer than the log, so the owner has to choose.
func TestNewerFilesRequireChoiceAfterRecovery(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, service := newShopLedger(t)
	export := filepath.Join(t.TempDir(), "log.jsonl")
	effectd(t, "export", "--data", dir, "--out", export).want(t, 0)
	appendToFile(t, filepath.Join(dir, "policy.cedar"), forbidCommits)
	effectd(t, "user", "add", "newcomer", "--role", "operator", "--data", dir).want(t, 0)
	refund := strings.Replace(payments.Contract(service.URL), "name: charge", "name: refund", 1)
	if err := os.WriteFile(filepath.Join(dir, "operations", "refund.yaml"), []byte(refund), 0o600); err != nil {
		t.Fatal(err)
	}
	for rules, wantLoaded := range map[string]bool{"log": false, "files": true} {
		t.Run(rules, func(t *testing.T) {
			t.Parallel()
			fresh := copyKeysAndConfig(t, dir)
			effectd(t, "recover", "--data", fresh, "--export", export, "--accept-loss").want(t, 0)
			refused := effectd(t, "ledger", "confirm-place", "--data", fresh).want(t, 1)
			for _, want := range []string{"--rules log", "--rules files", `+ @id("stop")`, "+ main/newcomer operator", "+ operation refund"} {
				refused.wantStderr(t, want)
			}
			effectd(t, "ledger", "confirm-place", "--data", fresh, "--rules", rules).want(t, 0)
			serve(t, fresh)
			for what, loaded := range map[string]bool{
				"policy":    trySubmitPayment(t, fresh, rules).code != 0,
				"user":      effectd(t, "ledger", "status", "--data", fresh, "--as", "newcomer").code == 0,
				"operation": strings.Contains(effectd(t, "operation", "list", "--data", fresh).want(t, 0).out, "refund"),
			} {
				if loaded != wantLoaded {
					t.Errorf("the %s was loaded = %v, want %v", what, loaded, wantLoaded)
				}
			}
		})
	}
}

// An operation that refuses every request after a restore is a problem until the owner allows it.
func TestBlockedOperationIsProblem(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--example", "--data", dir).want(t, 0)
	stopNode(t, serve(t, dir))
	effectd(t, "recover", "--data", dir, "--accept-loss").want(t, 0)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	serve(t, dir)
	for _, command := range [][]string{{"ledger", "status"}, {"doctor"}} {
		if r := effectd(t, append(command, "--data", dir)...); r.code == 0 || !strings.Contains(r.out, "operation note is blocked") {
			t.Errorf("%v: exit code %d, want a problem that names the operation:\n%s", command, r.code, r.out)
		}
	}
	for _, command := range [][]string{{"operation", "list"}, {"doctor"}} {
		if r := effectd(t, append(command, "--data", dir)...); !strings.Contains(r.out, " is blocked") || strings.Contains(r.out, "note v1 accepts new effects") {
			t.Errorf("%v: want the operation to be reported only as blocked:\n%s", command, r.out)
		}
	}
	effectd(t, "ledger", "confirm-place", "--data", dir, "--allow", "note").want(t, 0)
	eventually(t, "a status without problems", func() bool { return effectd(t, "ledger", "status", "--data", dir).code == 0 })
}
