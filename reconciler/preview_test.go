package reconciler

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

const previewContract = `name: looked
version: 1
input: {type: object}
resource: things
concurrency: 1
payload: protected
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/things"}
preview: {query: {url: "http://127.0.0.1:8099/things"}, show: response.json, guarantees: nothing, checked_again: nothing, timeout: 10s}
`

// Preview requests are subject to the operation's concurrency limit. If the service echoes a hidden
// payload field, that field is scrubbed from the preview (invariant R6).
func TestPreviewIsConcurrencyLimitedAndScrubbed(t *testing.T) {
	b, c := newFixture(t, ""), rehearsal.Contract(previewContract)
	p := rehearsal.Prepare(rehearsal.Producer, "looked", `{"text":"hush-hush"}`, "run", "2")
	entered, release, first := make(chan struct{}), make(chan struct{}), make(chan aggregate.Reading, 1)
	b.respond = func(context.Context, operation.Call, time.Time) (operation.Response, error) {
		close(entered)
		<-release
		return operation.Response{Status: 200, Body: []byte(`{"was":"hush-hush","now":7}`)}, nil
	}
	go func() { first <- b.Preview(t.Context(), c, p) }()
	<-entered
	late, cancel := context.WithCancel(t.Context())
	cancel()
	if r := b.Preview(late, c, p); r.Failed == "" || r.Shown != nil || r.By != c.Digest {
		t.Errorf("second preview: %+v", r)
	}
	close(release)
	if r := <-first; string(r.Shown) != `{"now":7,"was":"[secret]"}` || r.SHA256 != "" || r.Failed != "" || r.At.IsZero() || b.queries != 1 {
		t.Errorf("first preview: %+v after %d requests", r, b.queries)
	}
}
