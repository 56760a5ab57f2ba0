package e2e

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (b *books) issueToken(user string) (token, id string) {
	b.t.Helper()
	r := b.do("user", "token", user, "--expires", "1h").want(b.t, 0).wantStderr(b.t, "expires with it")
	token = strings.TrimSpace(r.out)
	return token, events.TokenID(events.DigestBytes([]byte(token)))
}

// refusalOf sends a request to the HTTP API, and returns its error code.
func (b *books) refusalOf(token, verb, body string) wire.Code {
	b.t.Helper()
	request := mustGet(http.NewRequest(http.MethodPost, b.api+wire.HTTPPrefix+verb, strings.NewReader(body)))(b.t)
	request.Header.Set("Authorization", "Bearer "+token)
	response := mustGet(http.DefaultClient.Do(request))(b.t)
	response.Body.Close()
	return wire.Code(response.Header.Get(wire.HTTPHeaderError))
}

// awaitDenials returns the codes of the denials, oldest first, once the newest one has the given verb.
func (b *books) awaitDenials(newest wire.Verb, flags ...string) (codes []wire.Code) {
	b.t.Helper()
	var all []wire.Denial
	eventually(b.t, "the denial of "+string(newest)+" is stored", func() bool {
		all = decodeJSON[wire.List[wire.Denial]](b.t, b.do(append([]string{"denials", "--json"}, flags...)...)).Items
		return len(all) > 0 && all[0].Verb == newest
	})
	for _, d := range slices.Backward(all) {
		codes = append(codes, d.Code)
	}
	return codes
}

func TestDenialsHaveEveryRefusalOfToken(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", `forbid (principal, action == Action::"commit", resource) when { context.payload.amount == 13 };`)
	b.do("user", "add", "leaver", "--role", "producer").want(t, 0)
	token, id := b.issueToken("producer")
	orphan, orphanID := b.issueToken("leaver")
	submit := func(task, operation, step string, amount int) string {
		return fmt.Sprintf(`{"task_id":%q,"operation":%q,"run_id":"r","causal_id":%q,"payload":{"invoice":"i","amount":%d}}`, task, operation, step, amount)
	}
	var want []wire.Code
	for _, r := range [][2]string{
		{"effect.submit", submit("other", "pay", token, 1)}, {"effect.submit", submit("shop", "other", "a", 1)},
		{"effect.submit", submit("shop", "pay", "b", 0)}, {"effect.submit", submit("shop", "pay", "c", 13)},
		{"effect.submit", submit("shop", "pay", "d", 1e6)}, {"effect.submit", `{"` + token + `":1}`},
		{"effect.get", `{"effect_id":"01JZ8M6B7C8D9E0F1G2H3J4K5M"}`}, {"task.get", `{"task_id":"other"}`}, {"denial.list", "{}"}, {token, "{}"},
	} {
		want = append(want, b.refusalOf(token, r[0], r[1]))
	}
	b.do("user", "remove-token", "producer", id).want(t, 0)
	b.do("user", "remove", "leaver").want(t, 0)
	for range 300 {
		b.refusalOf(wire.BearerToken("main", "producer", rand.Text()+rand.Text()), "effect.submit", "")
	}
	want = append(want, b.refusalOf(token, "effect.list", "{}"))
	b.refusalOf(orphan, "ledger.status", "{}")

	if got := b.awaitDenials(wire.EffectList, "--token", id); !slices.Equal(got, want) {
		t.Errorf("the token's denials = %v, want %v", got, want)
	}
	if got := b.awaitDenials(wire.LedgerStatus); len(got) != len(want)+1 {
		t.Errorf("all denials = %v, want only one more, of the removed user", got)
	}
	secret := strings.Split(token, ".")[3][:12]
	b.do("denials").want(t, 0).wantStdout(t, id, orphanID, "leaver")
	if out := b.do("denials", "--json").out + b.do("denials", "--token", token).want(t, 2).err; strings.Contains(out, secret) {
		t.Errorf("the output has the token's secret, want it to be redacted:\n%s", out)
	}
}

func TestSpreadsheetOfTokenLeavesNoDenials(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	token, _ := b.issueToken("producer")
	clerk := invocation{env: map[string]string{"EFFECTD_TOKEN": token, "EFFECTD_URL": b.api}}
	for range 2 {
		clerk.run(t, b.saveInvoices("A1;12,50;Ann\n", "--yes", "--wait", "terminal", "--timeout", waitTimeout.String())...).want(t, 0)
	}
	clerk.run(t, b.saveInvoices("A1;13,50;Ann\nA2;1,00;Ann\n", "--dry-run")...).want(t, 1)
	b.refusalOf(token, "effect.get", `{"run_id":"r","causal_id":"A2"}`)
	b.refusalOf(token, "denial.list", "{}")
	if got := b.awaitDenials(wire.DenialsRead); len(got) != 1 {
		t.Errorf("want only the denial of denial.list:\n%s", b.do("denials").out)
	}
}
