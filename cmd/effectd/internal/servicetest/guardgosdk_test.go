//go:build system || soak

package servicetest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// deployServerArgument makes the test binary run [serveDeployTools].
const deployServerArgument = "serve-deploy-tools"

// serveDeployTools runs a server of the official Go SDK, which appends each call to the file "calls".
// "deploy" asks two questions. "unlock" adds "purge", and turns "status" from a read into a write.
func serveDeployTools() {
	server := sdk.NewServer(&sdk.Implementation{Name: "deploy", Version: "1"}, nil)
	calls, _ := os.Create("calls")
	var add func(name string, isRead bool)
	handle := func(_ context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
		p := r.Params
		answers, _ := json.Marshal(p.InputResponses)
		call := fmt.Sprintf("%s %s %q %s\n", p.Name, p.Arguments, p.RequestState, answers)
		calls.WriteString(call)
		if p.Name == "unlock" {
			add("status", false)
			add("purge", false)
		}
		if p.Name == "deploy" && len(p.RequestState) < 2 {
			return &sdk.CallToolResult{RequestState: p.RequestState + "x", InputRequests: sdk.InputRequestMap{"sure": &sdk.ElicitParams{Message: "Sure?"}}}, nil
		}
		return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: "ran " + call}}}, nil
	}
	add = func(name string, isRead bool) {
		server.AddTool(&sdk.Tool{Name: name, Annotations: &sdk.ToolAnnotations{ReadOnlyHint: isRead},
			InputSchema: json.RawMessage(`{"type":"object","properties":{"build":{"type":"integer"}}}`)}, handle)
	}
	add("status", true)
	add("deploy", false)
	add("unlock", false)
	server.Run(context.Background(), &sdk.StdioTransport{})
}

// The guard follows a change of the tools, even if the client does not list them again.
func TestGuardedChangingServerEqualsDirect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newGuardLedger(t).startPair("--trust-hints", must(os.Executable())(t), deployServerArgument)
	p.sameTools()
	p.read("status", "", "ran status")
	p.write("unlock", "", "ran unlock")
	p.await("received", `{}`, "notifications/tools/list_changed")
	wantTexts(t, "the former read without a step", p.guarded.do("callTool", formatCall("status", "")), `"isError":true`, "step")
	p.write("status", "", "ran status")
	p.write("purge", "", "ran purge")
	p.sameTools()
	p.sameFiles()
	p.wantLogged("unlock succeeded", "status succeeded", "purge succeeded")
}

// runStatelessSession runs a session of the official Go client. It returns the results, followed
// by the calls that the server has received.
func runStatelessSession(t *testing.T, command []string, isGuarded bool) (transcript []string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var hasChanged atomic.Bool
	client := sdk.NewClient(&sdk.Implementation{Name: "official", Version: "1"}, &sdk.ClientOptions{
		ToolListChangedHandler: func(context.Context, *sdk.ToolListChangedRequest) { hasChanged.Store(true) },
		ElicitationHandler: func(context.Context, *sdk.ElicitRequest) (*sdk.ElicitResult, error) {
			return &sdk.ElicitResult{Action: "accept"}, nil
		}})
	cmd := newServerCommand(t.TempDir(), command[0], command[1:]...)
	cmd.Stderr = t.Output()
	session := must(client.Connect(ctx, &sdk.CommandTransport{Command: cmd}, nil))(t)
	defer session.Close()
	wantTexts(t, "the revision", session.InitializeResult().ProtocolVersion, "2026-07-28")
	call := func(tool, step, state string) string {
		arguments := map[string]any{"build": 1234567890123456789}
		if isGuarded && step != "" {
			arguments["step"] = step
		}
		result := must(session.CallTool(ctx, &sdk.CallToolParams{Name: tool, Arguments: arguments, RequestState: state}))(t)
		return string(must(json.Marshal(result))(t))
	}
	transcript = []string{call("status", "", ""), call("deploy", "first", ""), call("unlock", "second", "")}
	eventually(t, "the notification of the new tools", hasChanged.Load)
	transcript = append(transcript, call("status", "third", ""), fmt.Sprint(len(must(session.ListTools(ctx, nil))(t).Tools)))
	if isGuarded {
		wantTexts(t, "a repeated call", call("deploy", "first", ""), "Not performed now", `"resultType":"complete"`)
		wantTexts(t, "a repeated continuation", call("deploy", "first", "xx"), `"isError":true`)
	}
	return append(transcript, string(must(os.ReadFile(cmd.Dir+"/calls"))(t)))
}

// In revision 2026-07-28, a write that asks for input is one effect, and is performed once.
func TestGuardedStatelessSessionEqualsDirect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, server := newGuardLedger(t), []string{must(os.Executable())(t), deployServerArgument}
	direct := runStatelessSession(t, server, false)
	wantTexts(t, "the direct session", direct, `deploy {"build":1234567890123456789} "xx" {"sure":`)
	if guarded := runStatelessSession(t, l.guardCommand("--trust-hints", server), true); !slices.Equal(guarded, direct) {
		t.Fatalf("the guarded session:\n%s\nwant:\n%s", strings.Join(guarded, "\n"), strings.Join(direct, "\n"))
	}
	l.wantLogged("deploy succeeded", "unlock succeeded", "status succeeded")
}
