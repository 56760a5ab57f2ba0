package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

// A schema's `format` keyword has no effect in log format 1. The ledger warns about it until the
// operation has a version that enforces it.
func TestIgnoredSchemaFormatsAreReported(t *testing.T) {
	w := rehearsal.NewInFormat(1)
	register := func(version string) {
		t.Helper()
		c, err := operation.Compile("mail.yaml", []byte(`
name: mail
version: `+version+`
input: {type: object, properties: {to: {type: string, format: email}}}
resource: mail
cost: {mails: "1"}
adapter: {kind: http, method: POST, url: "https://mail.example/send"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`))
		if err != nil {
			t.Fatal(err)
		}
		mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: c}))
	}
	wantWarning := func(text string) {
		t.Helper()
		if got := w.State.DescribeUnenforcedRules(); len(got) != 1 || !strings.Contains(got[0], "operation mail") || !strings.Contains(got[0], text) {
			t.Errorf("warnings = %q, want one about the operation mail with %q", got, text)
		}
	}
	register("1")
	wantWarning("To enforce them, run effectd ledger upgrade")
	upgrade := w.Takeover().(aggregate.OpenLedger)
	upgrade.Upgrade = true
	mustSucceed(t, w.Do(upgrade))
	wantWarning("To enforce them, increase the version")
	register("2")
	if got := w.State.DescribeUnenforcedRules(); got != nil {
		t.Errorf("warnings after a new version = %q, want none", got)
	}
}
