package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestReturnHiddenKeepsThePayloadsValuesButNoSecret(t *testing.T) {
	const file = `name: read
version: 1
input: {type: object}
resource: file
payload: protected
adapter: {kind: http, method: POST, url: "https://a.example/read", headers: {X-Key: "${secret.KEY}"}}
secrets: [KEY]
`
	payload, err := operation.ParsePayload(events.Raw(`{"path":"plan.txt"}`))
	if err != nil {
		t.Fatal(err)
	}
	in := operation.Input{Payload: payload, Secret: operation.Held{"KEY": "hunter2"}.Value}
	for settings, want := range map[string]string{
		"return_response: true":                      "[secret] [secret KEY] ",
		"return_response: true\nreturn_hidden: true": "plan.txt [secret KEY] ",
	} {
		c, err := operation.Compile("read.yaml", []byte(file+settings))
		if err != nil {
			t.Fatal(err)
		}
		got, _ := aggregate.KeptResponse(c, operation.Response{Body: []byte("plan.txt hunter2 ")}, false, "", in)
		if string(got.Body) != want {
			t.Errorf("%q: body = %q, want %q", settings, got.Body, want)
		}
		if isNew := c.MinFormat() == 9; isNew != c.ReturnHidden {
			t.Errorf("%q: lowest format = %d, want 9 only with return_hidden", settings, c.MinFormat())
		}
	}
	if _, err := operation.Compile("read.yaml", []byte(file+"return_hidden: true")); err == nil {
		t.Error("return_hidden without return_response compiles, want an error")
	}
}
