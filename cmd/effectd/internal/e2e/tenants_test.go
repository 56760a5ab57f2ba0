package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

func TestTotalsNameTheirTenant(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "\npermit (principal, action, resource);")
	wantEverywhere := func(text string, want bool) {
		t.Helper()
		for _, command := range []string{"attention", "attention --json", "report", "report --csv", "list", "list --as-of 0s", "pending",
			"denials", "task tree", "ledger status", "reconcile --all", "retry --cause expired", "resume"} {
			if r := b.do(strings.Fields(command)...); strings.Contains(r.out+r.err, text) != want {
				t.Errorf("%s printed:\n%s%s\nwant %q in it: %t", command, r.out, r.err, text, want)
			}
		}
	}
	wantEverywhere("tenant main", false)
	b.do("user", "add", "boss", "--role", "operator", "--tenant", "acme").want(t, 0)
	b.do("user", "add", "till", "--role", "producer", "--tenant", "acme").want(t, 0)
	b.do("task", "open", "shop", "-b", "USD=100", "--holder", "till", "--as", "boss").want(t, 0)
	id := b.pay("a", "A", http.StatusPaymentRequired, "--as", "till")
	wantEverywhere("only tenant main", true)
	wantEverywhere("; you also have keys of other tenants: acme", true)
	b.do("ledger", "status").wantStderr(t, "(records, live state, log) cover the whole ledger")
	b.do("resume", "-o", "pay").wantStderr(t, "applies to the whole ledger")
	for _, command := range []string{"token", "rotate", "remove"} {
		b.do("user", command, "acme/till").want(t, 1).wantStderr(t, "--tenant acme till")
	}
	b.do("get", id, "--as", "till").wantStderr(t, "effectd response --as acme/operator --data "+b.dir+" "+id)

	var node nodefile.Info
	readJSON(t, filepath.Join(b.dir, "node.json"), &node)
	remote := effectd(t, "attention", "--nats", node.NATSURL, "--nkey", filepath.Join(b.dir, "keys", "operator.nk"))
	remote.want(t, 0).wantStdout(t, "nothing needs attention in tenant main").wantStderr(t, "only tenant main\n")

	r := b.do("attention").want(t, 0).wantStdout(t, "nothing needs attention in tenant main")
	r = b.do(append([]string{"attention"}, findHint(t, r, `(--as acme/\w+)`)...)...).want(t, 1).wantStdout(t, "in tenant acme")
	effectd(t, append(findHint(t, r, `effectd (retry .*)`), "--yes")...).want(t, 0).wantStdout(t, "1 step").wantStderr(t, "a final answer")

	b.do("user", "add", "boss", "--role", "operator", "--tenant", "side").want(t, 0)
	b.do("list", "--as", "boss").want(t, 2).wantStderr(t, "the keys of acme/boss, side/boss")

	for _, user := range []string{"boss", "till"} {
		keys, _ := filepath.Glob(filepath.Join(b.dir, "keys", "*"+user+".*"))
		for _, key := range keys {
			os.Remove(key)
		}
	}
	wantEverywhere("acme", false)
	b.do("list", "--as", "boss").want(t, 2).wantStderr(t, "--as TENANT/NAME\n")
}

func TestHintsAfterADenialWorkInAnotherTenant(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	for user, want := range map[string]bool{"till --role producer --tenant eu": true, "boss --role operator --tenant eu": false,
		"blind --role auditor --no-log --tenant eu": false, "second --role producer": false} {
		if r := b.do(strings.Fields("user add "+user)...).want(t, 0); strings.Contains(r.err, "the default policy denies") != want {
			t.Errorf("user add %s printed %q, want a note about the policy: %t", user, r.err, want)
		}
	}
	b.do("task", "open", "shop", "-b", "USD=100", "--holder", "till", "--as", "boss").want(t, 0)
	submit := payArgs("a", "A", "--as", "till")
	effectd(t, findHint(t, b.do(submit...).want(t, 1), `effectd (policy show[^;]*)`)...).want(t, 0).wantStdout(t, "producers-commit")
	b.do("user", "add", "aud", "--role", "auditor", "--tenant", "eu", "--log").want(t, 0)
	b.do(submit...).wantStderr(t, "policy show --as eu/aud ")

	editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return text + "\n// second" })
	r := b.do("policy", "apply").want(t, 0)
	denied := decodeJSON[wire.List[wire.Effect]](t, runPrinted(t, r, "list", "--json")).Items
	if len(denied) != 1 {
		t.Fatalf("the printed command lists %+v, want the denied request", denied)
	}
	effectd(t, append(findHint(t, r, `effectd (get .*) EFFECT`), string(denied[0].EffectID))...).wantStdout(t, "policy")

	token := strings.TrimSpace(b.do("user", "token", "till", "--tenant", "eu").want(t, 0).out)
	runPrinted(t, b.do("user", "remove-token", "till", token, "--tenant", "eu"), "list").wantStderr(t, "only tenant eu")
}
