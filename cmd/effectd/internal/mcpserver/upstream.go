package mcpserver

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"github.com/effectd/effectd/events/wire"
)

// An upstreamResult is an MCP server's answer to a call. Its parts are kept as JSON, because the
// SDK's types drop the members and kinds of content that they do not know.
type upstreamResult struct {
	Content    []jsontext.Value          `json:"content"`
	Structured jsontext.Value            `json:"structuredContent,omitzero"`
	IsError    bool                      `json:"isError"`
	Meta       map[string]jsontext.Value `json:"_meta"`
}

// decodeUpstreamResult returns the answer in a kept response, or nil if the response is neither a
// complete result nor a JSON-RPC error. It also removes a complete answer's base64 encoding.
func decodeUpstreamResult(kept *wire.Response) *upstreamResult {
	body := []byte(kept.Body)
	if kept.Encoding != "" {
		var err error
		if body, err = base64.StdEncoding.DecodeString(kept.Body); err != nil {
			return nil
		}
	}
	// The adapter keeps a result without its JSON-RPC envelope, and anything else with it.
	var envelope struct {
		ID     jsontext.Value `json:"id"`
		Result jsontext.Value `json:"result"`
		Error  jsontext.Value `json:"error"`
	}
	lenient := jsontext.AllowInvalidUTF8(true)
	if json.Unmarshal(body, &envelope, lenient) != nil {
		return nil
	}
	result := &upstreamResult{}
	switch {
	case envelope.ID != nil && envelope.Error.Kind() == '{':
		if json.Unmarshal(envelope.Error, new(jsonrpc.Error), lenient) != nil {
			return nil
		}
	case envelope.ID != nil && envelope.Result != nil, kept.Status > 1, json.Unmarshal(body, result, lenient) != nil:
		return nil
	}
	if result.withholdScrubbedData() {
		body, _ = json.Marshal(result, lenient, json.Deterministic(true)) // its parts were just decoded
	}
	kept.Body, kept.Encoding = string(body), ""
	return result
}

// withholdScrubbedData replaces each block whose base64 data contains a secret's placeholder with a
// notice, because clients reject the whole result otherwise. It reports whether it replaced one.
func (u *upstreamResult) withholdScrubbedData() (isChanged bool) {
	const placeholder = "[secret"
	for i, raw := range u.Content {
		var block struct {
			Type     string `json:"type"`
			Data     string `json:"data"`
			Resource struct {
				Blob string `json:"blob"`
			} `json:"resource"`
		}
		if !bytes.Contains(raw, []byte(placeholder)) || json.Unmarshal(raw, &block, jsontext.AllowInvalidUTF8(true)) != nil ||
			block.Type == "text" || !strings.Contains(block.Data+block.Resource.Blob, placeholder) {
			continue
		}
		u.Content[i] = jsontext.Value(`{"type":"text","text":"[effectd] The server returned binary content here. It contains a secret, so it is not passed on."}`)
		isChanged = true
	}
	return isChanged
}
