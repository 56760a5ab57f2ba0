package attention

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

func TestMatchSelectsAUnitUnlessThereIsOneCurrency(t *testing.T) {
	const contract = `name: sms
version: %d
input: {type: object}
resource: phone
cost: {%s}
adapter: {kind: http, method: POST, url: "https://sms.example/m", body: payload}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`
	unitFlag := regexp.MustCompile(`--amount-column NAME (.*)--settle$`)
	for want, costs := range map[string][]string{
		"":                 {`messages: "1", usd_cents: "2"`},
		"--unit messages ": {`messages: "1"`, `messages: "2"`},
		"--unit UNIT ":     {`messages: "1", segments: "2"`},
		"--unit CURRENCY ": {`usd_cents: "1"`, `eur_cents: "1"`},
	} {
		w := newLedger(t)
		for i, cost := range costs {
			w.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(contract, i+1, cost))})
		}
		group := projector.ConcernGroup{Operation: "sms", Cause: wire.AttentionUnknown, Count: 2, Amounts: events.Amounts{"messages": 2}}
		command := (&builder{state: w.State}).addMatch(groupAdvice{group: group}, []choice{{Verb: wire.EffectSettle}})[0].Command
		if got := unitFlag.FindStringSubmatch(command); got == nil || got[1] != want {
			t.Errorf("command for the costs %q = %q, want the unit %q", costs, command, want)
		}
	}
}
