package aggregate_test

import (
	"net/url"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestKeptResponseDropsTruncatedSecret(t *testing.T) {
	const token = `t0k/en+é <&>`
	c := &operation.Contract{ResponseKeep: operation.DefaultResponseKeep}
	for _, form := range []string{token, url.QueryEscape(token), `t0k\/en+\u00e9 \u003c&>`} {
		for cut := range len(form) {
			r := operation.Response{Body: []byte(`{"echo":"` + form[:cut]), Tokens: []string{token}}
			if got, ok := aggregate.KeptResponse(c, r, true, "", operation.Input{}); !ok || string(got.Body) != `{"echo":"` || got.Tokens != nil {
				t.Errorf("%q: kept %q", r.Body, got.Body)
			}
		}
	}
	if got, _ := aggregate.KeptResponse(c, operation.Response{Body: []byte("plain")}, true, "", operation.Input{}); string(got.Body) != "plain" {
		t.Errorf("without secrets: kept %q", got.Body)
	}
	if _, ok := aggregate.KeptResponse(c, operation.Response{}, false, events.OutcomeSucceeded, operation.Input{}); ok {
		t.Error("the response of a success is kept")
	}
}
