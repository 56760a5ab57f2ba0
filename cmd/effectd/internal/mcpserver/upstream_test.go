package mcpserver

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// An MCP server's answer is passed on only if it is complete JSON, and is left alone otherwise.
func FuzzUpstreamResult(f *testing.F) {
	f.Add([]byte(`{"content":[{"type":"text","text":"a"}],"structuredContent":{"n":1e400},"isError":true,"_meta":{"k":null}}`))
	f.Add([]byte(`{"content":[{"type":"image","data":"AA[secret:k]"},{"type":"resource","resource":{"blob":"[secret"}},null]}`))
	f.Add([]byte(`{"jsonrpc":"2.0","id":1,"error":{"code":-32602,"message":"no","data":[1]}}`))
	f.Add([]byte(`{"content":[{"type":"text","text":"cut`))
	f.Fuzz(func(t *testing.T, body []byte) {
		encoded := base64.StdEncoding.EncodeToString(body)
		kept := &wire.Response{Body: encoded, Encoding: "base64"}
		result := decodeUpstreamResult(kept)
		if result == nil {
			if kept.Body != encoded || kept.Encoding != "base64" {
				t.Errorf("the unusable response %q became %+v", body, kept)
			}
			return
		}
		if kept.Encoding != "" || !jsontext.Value(kept.Body).IsValid(jsontext.AllowInvalidUTF8(true)) {
			t.Errorf("the answer %q became %+v, want plain JSON", body, kept)
		}
	})
}

func TestScrubbedDataIsReplacedByANotice(t *testing.T) {
	for block, isWithheld := range map[string]bool{
		`{"type":"image","mimeType":"image/png","data":"AAAA[secret KEY]AAAA"}`: true,
		`{"type":"audio","mimeType":"audio/wav","data":"[secret]"}`:             true,
		`{"type":"resource","resource":{"uri":"a:b","blob":"AA[secret KEY]"}}`:  true,
		`{"type":"resource","resource":{"uri":"a:[secret KEY]","blob":"AAAA"}}`: false,
		`{"type":"text","text":"[secret KEY]"}`:                                 false,
	} {
		kept := &wire.Response{Body: `{"content":[` + block + `,{"type":"image","mimeType":"image/png","data":"AAAA"}]}`}
		got := decodeUpstreamResult(kept).Content
		if strings.Contains(string(got[0]), "not passed on") != isWithheld || !isWithheld && string(got[0]) != block || len(extractToolContent(kept.Body)) != 2 {
			t.Errorf("%s: content = %s, want two valid blocks, and a notice as the first: %t", block, got, isWithheld)
		}
	}
}
