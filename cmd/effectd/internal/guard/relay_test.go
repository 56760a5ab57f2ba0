package guard

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func TestOtherMessagesPassUnchanged(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, line := range []string{
			` { "id": 1.0, "method": "tools/call", "params": {"name": "look", "arguments": {"n": 1e21, "n": "\ud83d"}} }`,
			`[{"id":"1","method":"ping"}, {"method":"x"}]`,
			`{"id":1,"result":{"big":1234567890123456789}}`,
			`{"method":"notifications/cancelled","params":{"requestId":1}}`,
		} {
			w.client(line)
			w.server(line)
			if forward, back := w.wantServer(""), w.wantClient(""); forward != line || back != line {
				w.Errorf("relayed %s and %s, want %s", forward, back, line)
			}
		}
	})
}

const payParams = `"params":{"name":"pay","arguments":{"step":"a"}}`

var ambiguousLines = []string{
	`[{"id":1,"method":"tools/call",` + payParams + `}]`,
	`[[{"id":1,"method":"tools/call",` + payParams + `}]]`,
	`{"method":"tools/call",` + payParams + `}`,
	`{"id":null,"method":"tools/call",` + payParams + `}`,
	`{"id":1,"method":"ping","\u006dethod":"tools/call",` + payParams + `}`,
	`{"id":1,"method":"ping","Method":"tools/call",` + payParams + `}`,
	`{"id":1,"method\u0000x":"tools/call",` + payParams + `}`,
	`{"id":1,"method":["tools/call"],` + payParams + `}`,
	`{"id":1,"method":"Tools/Call ",` + payParams + `}`,
	`{"id":1,"method":"tools/call","params":{"name":"look"},"paramſ":{"name":"pay"}}`,
	`{"id":1,"method":"tools/call","params":{"name":"look","NAME":"pay"}}`,
	`{"id":1,"method":"tools/call","params":{"name":"put","arguments":{"step":"a"},"Arguments":{"x":1}}}`,
	`{"id":1,"method":"tools/call","params":["pay"]}`,
	`{"method":"x"}{"id":1,"method":"tools/call",` + payParams + `}`,
	"{\"x\":\r" + `{"id":1,"method":"tools/call",` + payParams + "}\r}",
	`{"id":1,"method":"tools/call",`,
	"{\"id\":1,\"meth\xffod\":\"tools/call\"," + payParams + `}`,
}

func TestAmbiguousInputIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, line := range ambiguousLines {
			w.client(line)
			w.wantServer()
			w.wantClient(`"error":`)
		}
		w.client(`{"id":1,"method":"tools/call","params":{"name":"put","arguments":{"step":"a","x":{"to":1,"to":2}}}}`)
		w.client(`{"id":1,"method":"tools/call","params":{"name":"put"}}`)
		w.wantClient("repeated", `needs the argument \"step\"`)
		w.client(`{"id":1.0,"method":"ping"}`)
		w.call(1, "put", "a")
		w.wantServer("ping")
		w.wantClient(`"id":null`)
	})
}

func TestHintEndsWithAChangeOfTheTools(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "look", "a")
		w.client(`{"id":2,"method":"tools/list"}`)
		request, stale := w.wantServer("look", "tools/list"), w.tools
		w.set(func() { w.tools = `{"name":"look"}` })
		w.server(`{"method":"notifications/tools/list_changed"}`)
		w.respond(request, `"result":{"tools":[`+stale+`]}`)
		w.wantClient("list_changed", `true}},{"name":"put","inputSchema":{"type":"object","properties":{"step":`)
		w.call(3, "look", "a")
		w.wantServer()
		w.wantEffect("a", "prepared")
	})
}

func TestToolKeepsItsOwnStepAndNumbers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(func() { w.tools = `{"name":"put","inputSchema":{"properties":{"step":{}}}}` })
		w.client(`{"id":1,"method":"tools/call","params":{"name":"put","arguments":{"step":1.0,"effectd_step":"a","n":1234567890123456789}}}`)
		w.wantServer(`"arguments":{"step":1.0,"n":1234567890123456789}`)
		w.client(`{"id":2,"method":"tools/call","params":{"name":"put","arguments":{"step":1.0,"effectd_step":"a","n":1234567890123456788}}}`)
		w.wantClient("Not performed now")
	})
}

func TestValidatorsRequireAndAcceptTheStep(t *testing.T) {
	const closed = `{"properties":{"a":{}},"additionalProperties":false}`
	for _, schema := range []string{`null`, `{"properties":null,"required":null}`, closed, `{"oneOf":[` + closed + `,false]}`,
		`{"$ref":"#/$defs/x","$defs":{"x":` + closed + `}}`, `{"properties":{"a":{"$ref":"#"}}}`} {
		text, _ := addStep([]byte(schema))
		document, _ := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
		compiler := jsonschema.NewCompiler()
		compiler.AddResource("urn:tool", document)
		compiled := compiler.MustCompile("urn:tool")
		with, without := compiled.Validate(map[string]any{"a": map[string]any{}, "step": "s"}), compiled.Validate(map[string]any{})
		if with != nil || without == nil {
			t.Errorf("%s gives %v with a step and %v without, want an error only without", text, with, without)
		}
	}
}

func TestPatterns(t *testing.T) {
	g := &guard{Config: Config{Name: "files"}}
	for pattern, want := range map[string]bool{"read_file": true, "*": true, "r*_*e": true, "files/read*": true, "*/read_file": true,
		"read": false, "other/*": false, "read_f*file": false, "read.file": false, "": false} {
		if got := g.isListed([]string{pattern}, "read_file"); got != want {
			t.Errorf("%q names read_file: %t, want %t", pattern, got, want)
		}
	}
}

// findWrites reads text as a careless server would: with encoding/json, which ignores the case of keys
// and takes the last of two, as a stream of values, with batches.
func findWrites(text string) (writes []string) {
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		var value json.RawMessage
		if d.Decode(&value) != nil {
			return writes
		}
		var batch []json.RawMessage
		json.Unmarshal(value, &batch)
		for _, item := range batch {
			writes = append(writes, findWrites(string(item))...)
		}
		var m struct {
			Method any
			Params struct {
				Name      string
				Arguments json.RawMessage
			}
		}
		json.Unmarshal(value, &m)
		if strings.EqualFold(strings.Trim(fmt.Sprint(m.Method), "[] "), "tools/call") && m.Params.Name != "look" {
			writes = append(writes, m.Params.Name+string(m.Params.Arguments))
		}
	}
}

// FuzzRelay checks invariants G1 and G2: each write that a server could find has its own claim.
func FuzzRelay(f *testing.F) {
	for _, line := range ambiguousLines {
		f.Add(line, true)
	}
	session := strings.Join([]string{callLine(1, "put", "a", ""), callLine(2, "put", "a", `,"requestState":"s"`), callLine(3, "look", "b", ""),
		`{"method":"notifications/cancelled","params":{"requestId":1}}`, callLine(1, "put", "a", ""), callLine(4, "pay", "c", "")}, "\n")
	f.Add(session, true)
	f.Add(session, false)
	f.Fuzz(func(t *testing.T, input string, responds bool) {
		inWorld(t, func(w *world) {
			var received []string
			for line := range strings.SplitSeq(input+"\n", "\n") {
				w.client(line)
				w.pass(2 * time.Second)
				var requests []string
				w.set(func() { requests, w.toServer = w.toServer, nil })
				for _, request := range requests {
					received = append(received, request)
					if responds {
						w.respond(request, resultDone)
					}
				}
			}
			stream := strings.Join(append(received, w.toServer...), "\n")
			var byLine []string
			for line := range strings.FieldsFuncSeq(stream, func(r rune) bool { return strings.ContainsRune("\n\r\u2028\u0085", r) }) {
				byLine = append(byLine, findWrites(line)...)
			}
			for _, writes := range [][]string{findWrites(stream), byLine} {
				claims := map[string]int{}
				for _, e := range w.effects {
					if !e.deadline.IsZero() {
						claims[e.call.Tool+e.call.Arguments]++
					}
				}
				for _, write := range writes {
					claims[write]--
					if claims[write] < 0 {
						w.Fatalf("the server performs %s, want no write without its own claim", write)
					}
				}
			}
		})
	})
}

func TestInstructionsFollowTheServersOwn(t *testing.T) {
	inWorld(t, func(w *world) {
		for response, want := range map[string]string{`"result":{"instructions":"Hi."}`: `"Hi.\n\nTools that`, `"error":{}`: `{"id":1,"error":{}}`} {
			w.client(`{"id":1,"method":"server/discover"}`)
			w.respond(w.wantServer("discover"), response)
			w.wantClient(want)
		}
	})
}
