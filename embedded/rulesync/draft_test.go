package rulesync

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

func TestNarrowDraftKeepsOnlyTheFieldsThatARuleReads(t *testing.T) {
	const draft = "name: pay\nversion: 1\nadapter: {kind: caller}\n" + EarlierDraftComment +
		"\npayload: protected\nexposes: [card, cents, id, \"order-no\"]\n# cost:\n#   usd_cents: payload.cents\n"
	for _, c := range []struct{ file, policy, want string }{
		{draft, `@id("card") permit (principal, action, resource);` + "\n// context.payload.card", ""},
		{strings.ReplaceAll(draft, "\n", "\r\n"), "", ""},
		{draft + "cost: {usd_cents: payload.cents}\n", "context.payload.cardholder", "cents"},
		{draft + `unique: {key: '${payload["order-no"]}'}`, "", "order-no"},
		{draft, `context.payload has id && context.payload["cents"] > 5`, "cents id"},
		{strings.Replace(draft, EarlierDraftComment, "# Mine.", 1), "", "card cents id order-no"},
	} {
		before, err := operation.Compile("", []byte(c.file))
		if err != nil {
			t.Fatal(err)
		}
		text, hidden := NarrowDraft(before, c.file, c.policy)
		after, err := operation.Compile("", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if want := strings.Fields(c.want); !slices.Equal(after.Exposes, want) || len(hidden) != 4-len(want) || after.Payload != operation.PayloadProtected {
			t.Errorf("hidden = %q, want a protected payload that exposes %q:\n%s", hidden, want, text)
		}
		if strings.Contains(text, EarlierDraftComment) {
			t.Errorf("the file is still marked, want later edits of its list to last:\n%s", text)
		}
	}
}
