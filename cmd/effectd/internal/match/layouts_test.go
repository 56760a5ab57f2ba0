package match

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// An export is a paragraph of testdata/layouts.txt.
type export map[string]string

func parsePairs(text, between, within string) map[string]string {
	pairs := map[string]string{}
	for pair := range strings.SplitSeq(text, between) {
		name, value, _ := strings.Cut(pair, within)
		pairs[name] = strings.ReplaceAll(value, `\n`, "\n")
	}
	return pairs
}

const paymentRow, incomingRow, pendingRow = 0, 1, 2

var choices = regexp.MustCompile(`\{.*?\}`)

func (x export) row(key string, kind int) string {
	return choices.ReplaceAllStringFunc(strings.ReplaceAll(x["row"], "KEY", key), func(list string) string {
		all := strings.Split(strings.Trim(list, "{}"), "|")
		return all[kind%len(all)]
	}) + "\n"
}

// compare matches some charged payments, and the rows of one more effect, whose finding is the last.
func (x export) compare(agreeing int, fate string, kinds []int) (*Result, error) {
	text, effects := x["head"]+"\n", []wire.Effect{newEffect(fate, "INV-9", 1250)}
	for i := range agreeing {
		key := fmt.Sprint("INV-", i)
		text, effects = text+x.row(key, paymentRow), append(effects, newEffect("paid", key, 1250))
	}
	text += x.row("Rent", paymentRow)
	for _, kind := range kinds {
		text += x.row("INV-9", kind)
	}
	flags := parsePairs(x["flags"], ";", "=")
	l := Layout{KeyColumn: flags["key"], AmountColumn: flags["amount"], CreditColumn: flags["credit"], DateColumn: flags["date"],
		Currency: words.Currency{Code: cmp.Or(flags["unit"], "EUR"), Exponent: 2}}
	if flags["unit"] == "eur_cents" {
		l.Currency = words.Currency{Code: "EUR"}
	}
	return compare(effects, text+x["foot"], Options{Sign: map[string]int64{"positive": 1}[flags["sign"]]}, l)
}

func (x export) check(t *testing.T, agreeing int) {
	for _, c := range []struct {
		name, fate string
		kinds      []int
		want       string
	}{
		{"payment", "unknown", []int{paymentRow}, "resolvable"},
		{"incoming", "unknown", []int{incomingRow}, "differs or ambiguous"},
		{"pending", "unknown", []int{pendingRow}, "differs or ambiguous"},
		{"reversed", "unknown", []int{paymentRow, incomingRow}, "differs"},
		{"unrecorded return", "paid", []int{paymentRow, incomingRow}, "differs"},
		{"recorded return", "undone", []int{paymentRow, incomingRow}, "agrees"},
		{"next month's return", "undone", []int{incomingRow}, "agrees"},
	} {
		if c.name == "pending" && x.row("", pendingRow) == x.row("", paymentRow) {
			continue
		}
		r, err := x.compare(agreeing, c.fate, c.kinds)
		if want := cmp.Or(x["refusal"], "<nil>"); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("%s: error = %v, want %s", c.name, err, want)
		}
		if err != nil {
			continue
		}
		if got := r.Findings[len(r.Findings)-1].Class; !strings.Contains(c.want, string(got)) || r.Summarize().Counts[Agrees] < agreeing {
			t.Errorf("%s: findings =\n%swant %d that agree, and the last to be %s", c.name, r.FindingsCSV(), agreeing, c.want)
		}
	}
}

func TestRealLayouts(t *testing.T) {
	text, err := os.ReadFile("testdata/layouts.txt")
	if err != nil {
		t.Fatal(err)
	}
	readable, languages := 0, map[string]bool{}
	for paragraph := range strings.SplitSeq(string(text), "\n\n") {
		x := export(parsePairs(paragraph, "\n", ": "))
		if x["name"] == "" {
			continue
		}
		if x["refusal"] == "" {
			readable++
			languages[x["name"][:2]] = true
		}
		t.Run(x["name"], func(t *testing.T) {
			for agreeing := range 3 {
				x.check(t, agreeing)
			}
		})
	}
	if readable < 30 || len(languages) < 5 {
		t.Errorf("%d layouts in %d languages are readable, want at least 30 in 5", readable, len(languages))
	}
}
