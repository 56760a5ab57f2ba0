package e2e

import (
	"encoding/csv"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestListFindsAndShowsExposedFields(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	first := b.pay("a", "=SUM(A1),\u202ex", http.StatusCreated)
	b.pay("b", "7", http.StatusCreated)
	at := b.get(first).Position.String()
	for _, source := range [][]string{nil, {"--as-of", at}} {
		list := func(args ...string) cmdResult {
			t.Helper()
			return b.do(slices.Concat([]string{"list"}, args, source)...).want(t, 0)
		}
		found := decodeJSON[wire.List[wire.Effect]](t, list("--field", "*==SUM(A1),\u202ex", "--field", "amount=5000", "--show-field", "amount", "--json"))
		if len(found.Items) != 1 || string(found.Items[0].EffectID) != first || string(found.Items[0].Fields["amount"]) != "5000" {
			t.Errorf("list %v = %+v, want only %s with its amount", source, found.Items, first)
		}
		list("--field", "amount=5000", "--show-field", "invoice").wantStdout(t, "INVOICE\n", " 7\n", `=SUM(A1),\u{202e}x`+"\n")
		rows, err := csv.NewReader(strings.NewReader(list("--csv", "--show-field", "invoice", "--show-field", "amount", "--show-field", "memo").out)).ReadAll()
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range map[int][]string{0: {"field_invoice", "field_amount", "field_memo", "unchanged_since"}, 2: {`'=SUM(A1),\u202ex`, "5000", "", ""}} {
			if got := rows[i][len(rows[i])-4:]; !slices.Equal(got, want) {
				t.Errorf("CSV %v: row %d ends with %q, want %q", source, i, got, want)
			}
		}
		list("--search", "5000").wantStderr(t, "effectd list", "--field '*=5000'")
		list("--field", "memo=7").wantStderr(t, `exposes a field "memo"`)
	}
	b.do("list", "--field", "invoice").want(t, 2).wantStderr(t, "NAME=VALUE")
	b.do("list", "--as-of", "1").want(t, 0).wantStdout(t, "no effects as of position 1.")
	b.do("get", first, "--as-of", "1").want(t, 1).wantStderr(t, "lacks later effects")
}

func TestViewsThatThePolicyFiltersSaySo(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", `forbid (principal in Role::"auditor", action == Action::"observe", resource);`)
	b.pay("a", "7", http.StatusCreated)
	for _, args := range [][]string{{"list"}, {"list", "--field", "invoice=7"}, {"list", "--not-done"}, {"list", "--attention"}, {"report"}} {
		b.do(append(args, "--as", "auditor")...).want(t, 0).wantStdout(t, "incomplete").wantStderr(t, "policy")
	}
}
