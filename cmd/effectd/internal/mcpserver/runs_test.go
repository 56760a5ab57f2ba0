package mcpserver

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// callInDefaultRun calls a tool for the step "pay" in the task "t". The function answers the searches. It
// returns the result's text, and the request that was submitted.
func callInDefaultRun(t *testing.T, search endpoint.Serve) (text string, submitted *wire.SubmitRequest) {
	t.Helper()
	url := startNATS(t)
	rest := &fakeLedger{}
	rest.operations.Store(&[]wire.Operation{newStrictOperation("charge", 1)})
	script := endpoint.Serve(func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if r.Verb == wire.EffectGet || r.Verb == wire.TaskList {
			return search(ctx, r)
		}
		return rest.serve(ctx, r)
	})
	startFakeLedger(t, url).script.Store(&script)
	s := newTestServer(t, url)
	s.cfg.Run, s.cfg.RunPrefix = RunOf("producer", "t"), RunPrefixOf("producer")
	result, err := connectSession(t, s).CallTool(t.Context(), newChargeParams("pay"))
	if err != nil || result.IsError {
		t.Fatalf("call = %+v, %v, want a result without an error", result, err)
	}
	if request, isSubmitted := rest.submitted.Load(events.CausalID("pay")); isSubmitted {
		submitted = new(request.(wire.SubmitRequest))
	}
	return result.Content[0].(*sdk.TextContent).Text, submitted
}

func TestFailedSearchSendsNothing(t *testing.T) {
	t.Parallel()
	for _, code := range []wire.Code{wire.LedgerUnavailable, wire.QuotaExceeded, ""} {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			text, submitted := callInDefaultRun(t, func(context.Context, endpoint.Request) (any, *wire.Error) {
				if code == "" {
					<-t.Context().Done()
				}
				return nil, wire.NewError(code, "not now")
			})
			if submitted != nil || !strings.Contains(text, "o not use another step") {
				t.Errorf("submitted %+v with the result %q, want nothing to be sent", submitted, text)
			}
		})
	}
}

func TestSearchOutlastsARestartOfTheNode(t *testing.T) {
	t.Parallel()
	var searches atomic.Int32
	_, submitted := callInDefaultRun(t, func(context.Context, endpoint.Request) (any, *wire.Error) {
		if searches.Add(1) == 1 {
			return nil, wire.NewError(wire.LedgerUnavailable, "the node is stopping")
		}
		return nil, wire.NoSuchEffect()
	})
	if submitted == nil || *submitted.RunID != "mcp-producer-t" || submitted.RunPrefix != "mcp-producer-" {
		t.Errorf("submitted %+v, want the server's run and its prefix", submitted)
	}
}

func TestSearchOnANodeWithoutRunPrefix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, has, done, fails string // runs
		want                   events.RunID
	}{
		{name: "new", want: "mcp-producer-t"},
		{name: "on the last page", has: "mcp-producer-c", want: "mcp-producer-c"},
		{name: "in two runs", has: "mcp-producer-a mcp-producer-c"},
		{name: "done in one of two", has: "mcp-producer-a mcp-producer-t", done: "mcp-producer-a", want: "mcp-producer-a"},
		{name: "unreadable", fails: "mcp-producer-b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, submitted := callInDefaultRun(t, func(_ context.Context, r endpoint.Request) (any, *wire.Error) {
				get, _ := wire.Decode[wire.GetRequest](r.Body)
				switch {
				case r.Verb == wire.TaskList && strings.Contains(string(r.Body), "cursor"):
					return wire.List[wire.Task]{Items: []wire.Task{{TaskID: "c"}, {TaskID: "t"}}}, nil
				case r.Verb == wire.TaskList:
					return wire.List[wire.Task]{Items: []wire.Task{{TaskID: "a"}, {TaskID: "b"}}, Cursor: "b"}, nil
				case get.RunPrefix != "":
					return nil, wire.FieldError(wire.InvalidRequest, "run_prefix", "unknown field")
				case string(get.RunID) == c.fails:
					return nil, wire.NewError(wire.QuotaExceeded, "not now")
				case string(get.RunID) == c.done:
					return wire.Effect{EffectID: "E", RunID: get.RunID, CausalID: get.CausalID, State: wire.StateSettled, Fate: wire.FateDone}, nil
				case strings.Contains(c.has, string(get.RunID)):
					return wire.Effect{EffectID: "E", RunID: get.RunID, CausalID: get.CausalID, State: wire.StateSettled}, nil
				}
				return nil, wire.NoSuchEffect()
			})
			got := ""
			if submitted != nil {
				got = fmt.Sprint(*submitted.RunID) + submitted.RunPrefix
			}
			if got != string(c.want) {
				t.Errorf("submitted in the run %q, want %q without a prefix", got, c.want)
			}
		})
	}
}
