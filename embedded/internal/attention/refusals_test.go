package attention

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A refusingLedger is a ledger with the refusals of one node.
type refusingLedger struct {
	*ledger
	refusals Refusals
}

func (w *refusingLedger) issueToken(name string, life time.Duration) string {
	user, _ := w.State.User(rehearsal.Producer.Actor())
	sum := events.DigestBytes([]byte(name))
	token := events.Token{ID: events.TokenID(sum), SHA256: sum, User: rehearsal.Producer.Actor(), ExpiresAt: w.At.Add(life)}
	w.do(aggregate.AddToken{Token: token, UserID: user.Identity()})
	return token.ID
}

func (w *refusingLedger) refuse(who aggregate.Caller, c RefusalCause) {
	c.Tenant, c.Principal = who.Tenant, who.Principal
	w.refusals.Add(w.State, c, w.At)
}

func (w *refusingLedger) items(reader *aggregate.Caller) []Item {
	return w.report(Sources{Refusals: w.refusals.Open(w.State, w.At)}, reader).Items
}

// want checks that there is one item with the text, or none if that is empty.
func (w *refusingLedger) want(when, text string) {
	w.t.Helper()
	items := w.items(&rehearsal.Operator)
	if text == "" && len(items) > 0 || text != "" && (len(items) != 1 || !strings.Contains(items[0].Message, text)) {
		w.t.Fatalf("%s: items = %+v, want %q", when, items, text)
	}
}

func TestRefusedTokenNeedsAttentionUntilItIsReplaced(t *testing.T) {
	w := &refusingLedger{ledger: newLedger(t)}
	user, _ := w.State.User(rehearsal.Producer.Actor())
	old, sibling, spare := w.issueToken("old", time.Minute), w.issueToken("sibling", 99*time.Hour), w.issueToken("spare", 99*time.Hour)
	w.refusals.TokenUsed(user, sibling)
	refuse := func(id string) { w.refuse(rehearsal.Producer, RefusalCause{Code: wire.Unauthenticated, TokenID: id}) }
	refuse(old)
	w.want("while it is valid", "")
	w.Tick(time.Minute)
	refuse(old)
	refuse(old)
	w.want("expired", "refused 2 times, because its token has expired or was removed; token "+old+" expired at")
	w.refusals.TokenUsed(user, sibling)
	w.want("another program works", old)
	w.refusals.TokenUsed(user, spare)
	w.want("the program has switched", "")
	refuse(old)
	w.issueToken("new", 99*time.Hour)
	w.want("a token was issued", "")
	refuse(old)
	w.want("the new token is not in use", "refused 1 time")
	w.Tick(refusalTTL - time.Second)
	w.want("within the hour", old)
	w.Tick(time.Second)
	w.want("after an hour", "")
	w.do(aggregate.RemoveToken{User: rehearsal.Producer.Actor(), ID: spare})
	refuse(spare)
	w.want("removed", "token "+spare+" was removed")
}

func TestUnregisteredOperationsAreBoundedAndStayInTheirTenant(t *testing.T) {
	w := &refusingLedger{ledger: newLedger(t)}
	w.refuse(rehearsal.Operator, RefusalCause{Code: wire.UnknownOperation, Operation: "typo"})
	w.refuse(aggregate.Caller{Tenant: "main", Principal: "stranger"}, RefusalCause{Code: wire.UnknownOperation, Operation: "typo"})
	w.refuse(rehearsal.Producer, RefusalCause{Code: wire.UnknownOperation, Operation: "not a name\n"})
	w.refuse(rehearsal.Producer, RefusalCause{Code: wire.Forbidden})
	w.want("no producer, no name or no expiry", "")
	w.refuse(rehearsal.Producer, RefusalCause{Code: wire.UnknownOperation, Operation: "bill", Version: 5})
	w.want("a version", "version 5 of operation bill is not registered")
	w.register(5, "")
	w.want("registered", "")
	for i := range 1000 {
		w.refuse(rehearsal.Producer, RefusalCause{Code: wire.UnknownOperation, Operation: events.OperationName(fmt.Sprint("op-", i))})
	}
	w.want("many names", "refused 1000 times")
	if got := len(w.refusals.Open(w.State, w.At)); got != maxRefusalsPerCause {
		t.Errorf("records = %d, want %d", got, maxRefusalsPerCause)
	}
	if r := w.report(Sources{Refusals: w.refusals.Open(w.State, w.At)}, &aggregate.Caller{Tenant: "side", Principal: "operator"}); len(r.Items) > 0 || r.Restricted {
		t.Errorf("another tenant's report = %+v, want an empty one", r)
	}
}

func TestDeniedItemNamesTheUnregisteredOperation(t *testing.T) {
	w := newLedger(t)
	d := &wire.Denial{Tenant: "main", Principal: rehearsal.Producer.Principal, Operation: "refund", Code: wire.UnknownOperation, Time: w.At}
	item := w.report(Sources{Denials: []*wire.Denial{d, d}}, &rehearsal.Operator).Items[0]
	if want := []string{"operation refund is not registered"}; !slices.Equal(item.Details, want) || item.Choices[0].Command != applyFiles.String() {
		t.Errorf("item = %+v, want the details %q, and %s first", item, want, applyFiles)
	}
}

func TestOwnersRemedySelectsTheTenantOfAToken(t *testing.T) {
	c := RefusalCause{Tenant: "eu", Principal: "shop", Code: wire.Unauthenticated}
	if got, want := selectTenantInLine("eu", adviseOnRefusal(c)[0].Command), "effectd user token --tenant eu shop"; got != want {
		t.Errorf("remedy = %q, want %q", got, want)
	}
}
