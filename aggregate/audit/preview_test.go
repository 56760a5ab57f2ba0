package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A preview may appear in the log only if the contract declares a preview and the policy allows the
// producer to fetch it.
func TestPreviewMustBeDeclaredAndAllowed(t *testing.T) {
	for name, c := range map[string]struct {
		operation events.OperationName
		policy    string
		change    func(*events.Prepared)
		want      audit.Code
	}{
		"unchanged":                       {"transfer", "", func(*events.Prepared) {}, ""},
		"failed":                          {"transfer", "", func(p *events.Prepared) { p.Preview, p.Previewed = nil, &events.Previewed{Failed: "no answer"} }, ""},
		"written before previews existed": {"transfer", "", func(p *events.Prepared) { p.Preview, p.Previewed = nil, nil }, ""},
		"never fetched":                   {"transfer", "", func(p *events.Prepared) { p.Previewed = nil }, audit.ContractMismatch},
		"neither":                         {"transfer", "", func(p *events.Prepared) { p.Preview = nil }, audit.ContractMismatch},
		"stronger guarantees":             {"transfer", "", func(p *events.Prepared) { p.Previewed = &events.Previewed{Guarantees: "all"} }, audit.ContractMismatch},
		"undeclared":                      {"note", "", func(p *events.Prepared) { p.Previewed = &events.Previewed{Failed: "no answer"} }, audit.ContractMismatch},
		"forbidden": {"transfer", `permit(principal, action == Action::"commit", resource);`, func(p *events.Prepared) {
			p.Preview, p.Previewed = events.Raw("7"), &events.Previewed{Guarantees: "nothing", CheckedAgain: "the balance, by the service"}
		}, audit.Unauthorized},
	} {
		t.Run(name, func(t *testing.T) {
			if c.policy == "" {
				c.policy = `permit(principal, action, resource);`
			}
			w := rehearsal.TransferWorld(c.policy)
			cmd := rehearsal.Prepare(rehearsal.Producer, c.operation, `{}`, "run", "1")
			if c.operation == "transfer" {
				cmd = rehearsal.Prepare(rehearsal.Producer, c.operation, `{"from":"a-1"}`, "run", "1")
			}
			d := w.Do(cmd)
			if d.Preview != nil {
				cmd.Reading = w.Reading(d, `{"balance":7}`)
				d = w.Do(cmd)
			}
			if d.Refusal != nil || d.EffectID == "" {
				t.Fatalf("%+v", d)
			}
			last := &w.Entries[len(w.Entries)-1]
			p := last.Events[0].Data.(events.Prepared)
			c.change(&p)
			last.Events[0].Data = p
			*last = events.Seal(last.Entry)
			r := runAudit(w.Entries)
			if c.want == "" && r.First != nil || c.want != "" && (r.First == nil || r.First.Code != c.want) {
				t.Errorf("%+v, want %s", r.First, c.want)
			}
		})
	}
}
