package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Flattening a JSON document preserves every value, and different documents produce different rows.
func TestFlatteningJSONPreservesEveryValue(t *testing.T) {
	t.Parallel()
	for document, want := range map[string]string{
		`{}`:                               ``,
		`{"a":{"b":1,"c":[true,"x"]}}`:     `a.b=json:1 a.c[0]=json:true a.c[1]=x`,
		`{"a.b":1,"":2}`:                   `"a.b"=json:1 ""=json:2`,
		`{"n":"1","e":"","o":{},"l":[]}`:   `n=1 e=json:"" o=json:{} l=json:[]`,
		`{"big":9007199254740993.10}`:      `big=json:9007199254740993.10`,
		`{"k\u202e":"v\u202e\n","z":null}`: "k\\u{202e}=v\\u{202e}\n z=json:null",
		`7`:                                `value=json:7`,
	} {
		var got []string
		for _, r := range flattenJSON(events.Raw(document)) {
			got = append(got, r.Label+"="+map[bool]string{true: "json:"}[r.IsJSON]+r.Value)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", document, got, want)
		}
	}
	wide := `{"` + strings.Repeat("k", 10_000) + `":[` + strings.Repeat("1,", 10_000) + `1]}`
	if size := len(fmt.Sprint(flattenJSON(events.Raw(wide)))); size > 2*len(wide) {
		t.Errorf("%d bytes of JSON become %d bytes of rows", len(wide), size)
	}
}

// An approver sees the preview's guarantees or, if the preview failed, a message that reports the
// failure.
func TestPreviewShowsGuaranteesOrFailure(t *testing.T) {
	t.Parallel()
	pages, err := newPageSet(nil, aggregate.New)
	if err != nil {
		t.Fatal(err)
	}
	for want, data := range map[string]any{
		"The preview failed: status 503": &wire.Pending{Previewed: &events.Previewed{Failed: "status 503"}},
		"Guarantees: &lt;nothing&gt;":    &wire.Effect{Preview: events.Raw(`{"a":1}`), Previewed: &events.Previewed{At: 1, Guarantees: "<nothing>"}},
	} {
		var page strings.Builder
		if err := pages.execute(&page, "sign", "preview", data); err != nil || !strings.Contains(page.String(), want) {
			t.Errorf("want %q in %q: %v", want, page.String(), err)
		}
	}
}

func TestEveryPageParses(t *testing.T) {
	t.Parallel()
	pages, err := newPageSet(nil, aggregate.New)
	if err != nil || len(pages) == 0 {
		t.Fatalf("got %d pages and error %v, want pages", len(pages), err)
	}
	for name, parse := range pages {
		if _, err := parse(); err != nil {
			t.Errorf("page %s: %v, want no error", name, err)
		}
	}
}
