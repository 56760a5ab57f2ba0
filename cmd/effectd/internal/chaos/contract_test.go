package chaos

import (
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestGatewayReceivesKeyOfRequestWithoutBody(t *testing.T) {
	const adapter = `adapter: {kind: http, method: DELETE, url: "https://shop.example/a", body: none}`
	for _, text := range []string{"name: a\nversion: 1\ninput: {}\nresource: a\nexpires: 1h\nkeep_trying: true\n" + adapter, "{name: a, version: 1, input: {}, resource: a, " + adapter + "}"} {
		for _, wantOmitted := range []bool{true, false} {
			c, err := operation.Compile("a.yaml", []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if isRewritten := !wantOmitted; isRewritten && c.KeepTrying {
				t.Errorf("%s keeps trying, want one attempt for each trial", text)
			}
			spec, err := renderRequestSpec(c, events.Raw(`{}`), nil)
			if err != nil || spec.omitsKey != wantOmitted {
				t.Fatalf("%s: key omitted %t, error %v; want %t", text, spec.omitsKey, err, wantOmitted)
			}
			if text, err = routeThroughGateway(text, spec, events.Raw(`{}`), nil, "127.0.0.1:1"); err != nil {
				t.Fatal(err)
			}
		}
	}
}
