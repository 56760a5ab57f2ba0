package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// `operation check` works without a ledger. It lists the guarantees that an operation does and does
// not provide, and finds expressions that fail on a valid payload.
func TestOperationCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "pay.yaml")
	writeFileInDir(t, dir, "pay.yaml", payContract)
	writeFileInDir(t, dir, "bad.yaml", strings.Replace(payContract, "type: number", "type: number, minLength: 2", 1))
	writeFileInDir(t, dir, "good.yaml", strings.NewReplacer("100.0)", "100.0 + 0.999)", "{type: string}", "{type: string, minLength: 1}").Replace(payContract))

	r := effectd(t, "operation", "check", filepath.Join(dir, "good.yaml")).want(t, 0)
	if !containsInOrder(r.out, "pay v1", "Guarantees", "finite_cost", "the maximum cost is known", "Not guaranteed", "query", "must be resolved manually", "Tested with") || strings.Contains(r.out, "good.yaml:") {
		t.Error(r.out)
	}
	writeFileInDir(t, dir, "pay.yaml", strings.Replace(payContract, "int(payload.amount * 100.0)", "payload.amount", 1))
	if r := effectd(t, "operation", "check", file).want(t, 1); !containsInOrder(r.out, file+":6:", "cost.usd_cents: the cost is not an integer from 0 to 2^53−1 for a payload with amount 20.5", "round the cost up") {
		t.Error(r.out)
	}
	if r := effectd(t, "operation", "check", filepath.Join(dir, "bad.yaml"), filepath.Join(dir, "good.yaml")).want(t, 1); !containsInOrder(r.out, "bad.yaml:3:", "minLength: this keyword has no effect on values of type number", "pay v1") {
		t.Error(r.out)
	}
	k := decodeJSON[checkResult](t, effectd(t, "operation", "check", file, "--json").want(t, 1))
	if k.Good || len(k.Promises)+len(k.Lacks) != len(events.Guarantees()) || len(k.Found) != 2 || !k.Found[0].Warning || k.Found[1].Key != "cost.usd_cents" || k.Found[1].Line != 6 {
		t.Errorf("%+v", k)
	}
	brought, err := filepath.Glob("contracts/*.yaml")
	if err != nil || len(brought) == 0 {
		t.Fatal(brought, err)
	}
	if r := effectd(t, append([]string{"operation", "check"}, brought...)...).want(t, 0); strings.Contains(r.out, ".yaml:") {
		t.Error(r.out)
	}
	for _, g := range events.Guarantees() {
		if guaranteeDescriptions[g][0] == "" || guaranteeDescriptions[g][1] == "" {
			t.Errorf("guarantee %s has no description", g)
		}
	}
}

func TestOperationCheckReadsReferencedOperations(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const rest = `version: 1, resource: a, cost: {}, adapter: {kind: http, method: POST, url: "https://api.example/"}`
	writeFileInDir(t, dir, "lookup.yaml", `{name: lookup, `+rest+`, input: {type: object}, read_only: true,
  outcomes: [{when: true, outcome: succeeded, result: '{"account": response.json.id}'}]}`)
	writeFileInDir(t, dir, "pay.yaml", `{name: pay, `+rest+`, exposes: [l], input: {type: object, required: [l], properties: {l: {type: string, format: effect-ref}}},
  conditions: [{when: 'references.l.operation == "lookup" && references.l.outcome == "succeeded" && references.l.result.acount == 1'}]}`)
	if r := effectd(t, "operation", "check", filepath.Join(dir, "pay.yaml")).want(t, 0); !containsInOrder(r.out, "pay.yaml:2:", `never has "acount"`, "use one of account") {
		t.Errorf("output = %s, want a warning about the member acount", r.out)
	}
	if r := effectd(t, "operation", "check", filepath.Join(dir, "lookup.yaml")).want(t, 0); strings.Contains(r.out, "resolved manually") {
		t.Errorf("output = %s, want no advice about unknown outcomes for a read", r.out)
	}
}

func TestOperationCheckSuggestsKeepTrying(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{"": true, "keep_trying: true": false, "keep_trying: false": false} {
		dir := t.TempDir()
		writeFileInDir(t, dir, "note.yaml", strings.NewReplacer("ROOT", dir, "keep_trying: true", line).Replace(noteContract))
		out := effectd(t, "operation", "check", filepath.Join(dir, "note.yaml")).want(t, 0).out
		if strings.Contains(out, "keep_trying") != want || strings.Contains(out, "warning") {
			t.Errorf("with %q, the output is %s\nwant no warning, and a suggestion: %t", line, out, want)
		}
	}
}
