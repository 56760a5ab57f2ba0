package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A log can be verified without access to the protected payloads. For each such payload, the log
// must contain exactly the fields that the contract exposes.
func TestProtectedPayloadLogsOnlyExposedFields(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*events.Prepared)
		want   audit.Code
	}{
		"unchanged":           {func(*events.Prepared) {}, ""},
		"another resource":    {func(p *events.Prepared) { p.Exposed = events.Raw(`{"to":"eve"}`) }, audit.ContractMismatch},
		"more than exposed":   {func(p *events.Prepared) { p.Exposed = events.Raw(`{"text":"x","to":"bob"}`) }, audit.ContractMismatch},
		"nothing exposed":     {func(p *events.Prepared) { p.Exposed = nil }, audit.ContractMismatch},
		"the payload as well": {func(p *events.Prepared) { p.Payload = events.Raw(`{"text":"x","to":"bob"}`) }, audit.ContractMismatch},
		"another reference":   {func(p *events.Prepared) { p.PayloadRef += "0" }, audit.DigestMismatch},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.LetterWorld()
			cmd := rehearsal.Submit(rehearsal.Producer, "letter", `{"to":"bob","text":"x"}`, "run", "1")
			cmd.Sealing = rehearsal.Sealing(&cmd.Request)
			cmd.Sealing.Stored = true
			if d := w.Do(cmd); d.Refusal != nil {
				t.Fatal(d.Refusal)
			}
			last := &w.Entries[len(w.Entries)-1]
			p := last.Events[0].Data.(events.Prepared)
			c.change(&p)
			last.Events[0].Data = p
			*last = events.Seal(last.Entry)
			r := runAudit(w.Entries)
			if c.want == "" && (r.First != nil || r.Protected != 1) {
				t.Errorf("%+v, %d protected", r.First, r.Protected)
			}
			if c.want != "" && (r.First == nil || r.First.Code != c.want) {
				t.Errorf("%+v, want %s", r.First, c.want)
			}
		})
	}
}
