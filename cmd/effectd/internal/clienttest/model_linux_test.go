//go:build system || soak

package clienttest

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
)

type object = map[string]any

// A toolCall is the model's reply. The zero value ends the conversation.
type toolCall struct {
	id, namespace, name string
	arguments           object
}

// A turn is a client's request to the model.
type turn struct {
	body  object
	reply chan toolCall
}

// A model passes the requests that offer tools to the test, and answers the others itself.
type model struct {
	dialect func(toolCall) []object
	turns   chan turn
}

func (m model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	asked := turn{reply: make(chan toolCall, 1)}
	if json.NewDecoder(r.Body).Decode(&asked.body) != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if strings.Contains(r.URL.Path, "count") {
		fmt.Fprint(w, `{"input_tokens":1,"totalTokens":1}`)
		return
	}
	var call toolCall
	if findObject(asked.body["tools"], func(o object) bool { return o["name"] != nil }) != nil {
		select {
		case m.turns <- asked:
		case <-r.Context().Done():
		}
		select {
		case call = <-asked.reply:
		case <-r.Context().Done():
		}
	}
	if strings.HasSuffix(r.URL.Path, ":generateContent") {
		fmt.Fprint(w, encode(m.dialect(call)[0]))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for _, event := range m.dialect(call) {
		if kind, ok := event["type"]; ok {
			fmt.Fprintf(w, "event: %s\n", kind)
		}
		fmt.Fprintf(w, "data: %s\n\n", encode(event))
	}
}

// findTool returns a call of the server's tool under the client's name for it, if the client offers it.
func (t turn) findTool() (call toolCall, ok bool) {
	isTool := func(o object) bool { return strings.HasSuffix(fmt.Sprint(o["name"]), toolName) }
	group := findObject(t.body["tools"], func(o object) bool { return findObject(o["tools"], isTool) != nil })
	call.id = "call_" + rand.Text()
	call.namespace, _ = group["name"].(string)
	call.name, ok = findObject(t.body["tools"], isTool)["name"].(string)
	return call, ok
}

// resultOf returns the JSON in which the client reports a call's result.
func (t turn) resultOf(call toolCall) string {
	return encode(findObject(t.body, func(o object) bool {
		isResult := o["type"] == "tool_result" || o["type"] == "function_call_output" || o["response"] != nil
		return isResult && strings.Contains(encode(o), call.id)
	}))
}

// findObject returns a matching object at any depth of a JSON value, or nil.
func findObject(value any, matches func(object) bool) object {
	children, _ := value.([]any)
	if o, ok := value.(object); ok {
		if matches(o) {
			return o
		}
		for _, member := range o {
			children = append(children, member)
		}
	}
	for _, child := range children {
		if found := findObject(child, matches); found != nil {
			return found
		}
	}
	return nil
}

func encode(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// finalText also satisfies the clients' side requests for JSON.
const finalText = "{}"

func anthropicEvents(c toolCall) []object {
	block, delta, reason := object{"type": "text", "text": ""}, object{"type": "text_delta", "text": finalText}, "end_turn"
	if c.name != "" {
		block = object{"type": "tool_use", "id": c.id, "name": c.name, "input": object{}}
		delta, reason = object{"type": "input_json_delta", "partial_json": encode(c.arguments)}, "tool_use"
	}
	usage := object{"input_tokens": 1, "output_tokens": 1}
	return []object{
		{"type": "message_start", "message": object{"id": "msg_" + rand.Text(), "type": "message", "role": "assistant", "model": "scripted", "content": []any{}, "usage": usage}},
		{"type": "content_block_start", "index": 0, "content_block": block},
		{"type": "content_block_delta", "index": 0, "delta": delta},
		{"type": "content_block_stop", "index": 0},
		{"type": "message_delta", "delta": object{"stop_reason": reason}, "usage": usage},
		{"type": "message_stop"},
	}
}

func openAIEvents(c toolCall) []object {
	item := object{"type": "message", "role": "assistant", "content": []object{{"type": "output_text", "text": finalText}}}
	if c.name != "" {
		item = object{"type": "function_call", "call_id": c.id, "namespace": c.namespace, "name": c.name, "arguments": encode(c.arguments)}
	}
	response := object{"id": "resp_" + rand.Text()}
	return []object{{"type": "response.created", "response": response}, {"type": "response.output_item.done", "item": item}, {"type": "response.completed", "response": response}}
}

func geminiEvents(c toolCall) []object {
	part := object{"text": finalText}
	if c.name != "" {
		part = object{"functionCall": object{"id": c.id, "name": c.name, "args": c.arguments}}
	}
	return []object{{"candidates": []object{{"content": object{"role": "model", "parts": []object{part}}, "finishReason": "STOP"}},
		"usageMetadata": object{"promptTokenCount": 1, "totalTokenCount": 2}}}
}
