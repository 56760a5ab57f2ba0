package mcpserver

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func TestPipelinedWritesAreSubmittedInOrder(t *testing.T) {
	url := startNATS(t)
	ledger, s := startFakeLedger(t, url), newTestServer(t, url)
	s.cfg.Wrapped, s.cfg.Profile = "files", Ordinary
	const calls = 30
	steps := make(chan string, 10*calls)
	ledger.script.Store(new(endpoint.Serve(func(_ context.Context, r endpoint.Request) (any, *wire.Error) {
		switch r.Verb {
		case wire.OperationList:
			return wire.List[wire.Operation]{Items: []wire.Operation{{Name: "files_edit", Version: 1, Input: []byte(`{}`),
				Wrapped: &wire.Wrapped{Server: "files", Tool: "edit"}}}}, nil
		case wire.EffectSubmit:
			var request map[string]any
			json.Unmarshal(r.Body, &request)
			steps <- fmt.Sprint(request["causal_id"])
		}
		return nil, wire.NewError(wire.UnknownTask, "no such task")
	})))
	in, client := io.Pipe()
	defer client.Close()
	go s.Serve(t.Context(), Stdio(in, io.Discard))
	text := `{"jsonrpc":"2.0","id":"hello","method":"initialize","params":{"protocolVersion":"2025-06-18"}}` + "\n"
	for n := range calls {
		text += fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"method":"tools/call","params":{"name":"edit","arguments":{"step":"%[1]d"}}}`+"\n", n)
	}
	io.WriteString(client, text)
	for want := range calls {
		if got := <-steps; got != fmt.Sprint(want) {
			t.Fatalf("submitted step = %s, want %d", got, want)
		}
	}
}
