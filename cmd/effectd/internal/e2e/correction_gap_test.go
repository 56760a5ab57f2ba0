package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// splitPrinted returns the arguments of a suggested command, as a shell reads them.
func splitPrinted(t *testing.T, r cmdResult, start string) []string {
	t.Helper()
	found := regexp.MustCompile(`(?m)^    .*: effectd (` + start + ` .*)$`).FindStringSubmatch(r.err)
	if found == nil {
		t.Fatalf("want the command effectd %s in:\n%s", start, r.err)
	}
	out, err := exec.CommandContext(t.Context(), "bash", "-c", `printf '%s\n' `+found[1]).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

func TestDeclinedStepIsCorrectedAfterRestoreAsPrinted(t *testing.T) {
	t.Parallel()
	var node *backgroundCmd
	k := openScriptedBankWith(t, `unique: {key: "${payload.memo}/${payload.invoice}"}`, func(dir string) *backgroundCmd {
		file := dir + "/operations/pay.yaml"
		writeFileInDir(t, dir, "operations/pay.yaml", strings.NewReplacer("exposes: [invoice,", "exposes: [memo, invoice,",
			"properties: {", "properties: {iban: {type: string}, ").Replace(readFile(t, file)))
		node = serve(t, dir)
		return node
	})
	payload := func(cents int, iban string) string {
		return fmt.Sprintf(`{"memo":"Nord A/S","invoice":"INV-%d","amount":%[1]d,"iban":%q}`, cents, iban)
	}
	submit := func(step string, cents int, iban string, more ...string) cmdResult {
		return k.do(append([]string{"submit", "-t", "shop", "-o", "pay", "--run-id", "r", "--step", step, "--wait", "terminal", payload(cents, iban)}, more...)...)
	}
	submit("paid", 1, "DE01").want(t, 0)
	declined := map[string]int{"listed": 2, "unlisted": 3}
	for step, cents := range declined {
		k.answer(cents, http.StatusPaymentRequired, http.StatusCreated)
		submit(step, cents, "DE00").want(t, 1)
	}
	stopNode(t, node)
	k.do("recover", "--accept-loss").want(t, 0)
	sent := writeFileInDir(t, t.TempDir(), "sent.txt", "Nord A/S/INV-1\nNord A/S/INV-2\nNord A/S/INV-4\n")
	k.do("ledger", "confirm-place", "--allow", "pay", "--already-sent", sent).want(t, 0).
		wantStdout(t, "1 new key, and 2 that the log knows; 3 keys to record", "3 keys have a separator")
	serve(t, k.dir)
	submit("lost", 4, "DE01", "--json").want(t, 1).wantStdout(t, "already_sent")
	if r := k.do("get", "--run-id", "r", "--step", "unlisted").wantStderr(t, "--replace"); strings.Contains(r.err, "NEW_STEP") {
		t.Errorf("an operator can continue the step, so want no new step in:\n%s", r.err)
	}

	for step, cents := range declined {
		submit(step, cents, "DE01", "--replace").want(t, 1)
		k.do("retry", "--replace", "--run-id", "r", "--step", step, "--yes").want(t, 1)
		r := k.do("get", "--run-id", "r", "--step", step).wantStdout(t, "which the correction does not change").wantStderr(t, "first check the service's records")
		if strings.Contains(r.out, "asks for") {
			t.Errorf("want no difference between equal amounts in:\n%s", r.out)
		}
		effectd(t, splitPrinted(t, r, "revoke")...).want(t, 0)
		if step == "listed" {
			effectd(t, splitPrinted(t, r, "ledger confirm-place")...).want(t, 0)
		}
		again := splitPrinted(t, r, "submit")
		again[len(again)-2], again[len(again)-1] = step+"-again", payload(cents, "DE01")
		effectd(t, again...).want(t, 0)
		k.awaitSuccess(step + "-again")
		submit(step, cents, "DE01", "--replace").want(t, 1)
	}
	k.wantPaid(1, 2, 3)
}
