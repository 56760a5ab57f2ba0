package operation

import (
	"bytes"
	"compress/flate"
	"strings"
	"testing"
)

func TestUndeclaredEncodingsAndMissingJSONHaveNoText(t *testing.T) {
	for name, body := range map[string]string{"zlib at level 3": "\x78\x5e\x01", "UTF-16LE": "{\x00}\x00", "UTF-16BE": "\x00{\x00}", "cut at the start": "\n"} {
		r := responseVars{Response: Response{Status: 200, Headers: map[string]string{"content-type": "application/json"}, Body: []byte(body)}}
		if value, _, ok := r.resolve("response.text"); ok {
			t.Errorf("%s: the text is %q, want none", name, value)
		}
	}
}

func hasValue(variable, body string) bool {
	r := responseVars{Response: Response{Status: 200, Body: []byte(body)}}
	_, _, ok := r.resolve(variable)
	return ok
}

// A proxy gives a valid length to any prefix of a body. Only a prefix that ends with a line of
// newline-delimited JSON may be readable (invariant O17).
func TestNoPrefixOfADocumentHasText(t *testing.T) {
	for _, document := range []string{
		`{"a":["é",{"b":"]"}],"c":"[<x>"}`,
		"[\n {\"a\": \"[\"},\n 12, true\n]",
		`"é [1]"`,
		"{\"a\":1}\n{\"b\":[\"é\",null]}\n[1,2]",
		"{\"a\":1}\r\n\x1e{\"b\":{\"c\":2}}",
		`<r><r a="é"><r/></r><![CDATA[</r>]]><!-- </r> --><i>{"a":1}</i></r>`,
		`<?xml version="1.0" encoding="ISO-8859-1"?><!-- a --><s:r xmlns:s="x">` + "\xe9" + `<i>&nbsp;</i></s:r>`,
		`<!DOCTYPE html><HTML><body><br><p>a<script>if (a < b) {}</script></body></html>`,
	} {
		for _, pad := range []string{"", "\uFEFF", " \n", "\v"} {
			if !hasValue("response.text", pad+document) {
				t.Errorf("%q has no text, want one", pad+document)
			}
			for n := 1; n < len(document); n++ {
				isLineEnd := strings.HasPrefix(document, `{"a":1}`) && strings.ContainsAny(document[n-1:n+1], "\r\n\x1e")
				if !isLineEnd && hasValue("response.text", pad+document[:n]) {
					t.Errorf("%q has a text, want none", pad+document[:n])
				}
			}
		}
	}
	if hasValue("response.text", "café"[:4]) {
		t.Error("a body that ends inside a character has a text, want none")
	}
}

func TestPaddedDocumentIsNotNull(t *testing.T) {
	for variable, document := range map[string]string{"response.json": `{"a":[1]}`, "response.xml": `<a><b/></a>`} {
		pads := []string{")]}',\n", "\uFEFF\uFEFF", "\u00a0"}
		for b := range 256 {
			pads = append(pads, string([]byte{byte(b)}))
		}
		if variable == "response.json" {
			pads = append(pads, "while(1);", "<br />\n<b>Warning</b>: [x] is undefined\n")
		}
		for _, pad := range pads {
			r := responseVars{Response: Response{Status: 200, Body: []byte(pad + document)}}
			if value, _, ok := r.resolve(variable); ok && value == nil {
				t.Errorf("%s of %q is null, want the document or no value", variable, pad+document)
			}
		}
	}
}

func TestOtherTextStaysReadable(t *testing.T) {
	for _, body := range []string{"", "OK", "[INFO] done", "\x1b[31merror\x1b[0m", "queued as <1@example.com>", "<1@example.com>",
		"use {name} here", "<html><script>f({\"a\":1})</script></html>"} {
		for _, variable := range []string{"response.text", "response.json", "response.xml"} {
			if !hasValue(variable, body) {
				t.Errorf("%s of %q has no value, want one", variable, body)
			}
		}
	}
}

func TestEmptyBodyWithDocumentType(t *testing.T) {
	for _, tc := range []struct {
		status       int64
		kind, length string
		want         bool
	}{{400, "application/json", "", false}, {200, "text/xml", "", false}, {200, "application/x-ndjson", "", false},
		{401, "application/json", "0", true}, {204, "application/json", "", true}, {200, "text/plain", "", true}} {
		r := responseVars{Response: Response{Status: tc.status, Headers: map[string]string{"content-type": tc.kind, "content-length": tc.length}}}
		if _, _, ok := r.resolve("response.text"); ok != tc.want {
			t.Errorf("%+v: has a text = %t, want %t", tc, ok, tc.want)
		}
	}
}

func TestBodyThatContradictsItsType(t *testing.T) {
	var deflated bytes.Buffer
	w, _ := flate.NewWriter(&deflated, flate.BestCompression)
	_, _ = w.Write([]byte(`{"data":[{"memo":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","key":"k"}]}`))
	_ = w.Close()
	for _, tc := range []struct {
		kind, body string
		want       bool
	}{{"application/json", deflated.String(), false}, {"application/json", "BZh91AY&SY\x9a\xe3", false}, {"application/json", ")]}", false},
		{"application/json", ")]}'\n", false}, {"text/xml", "<link><a>1</a>", false}, {"text/html", "<link><a>1</a>", true},
		{"application/json", "OK", true}, {"application/json", "{\"name\":\"Andr\xe9\"}", true}} {
		r := responseVars{Response: Response{Status: 200, Headers: map[string]string{"content-type": tc.kind}, Body: []byte(tc.body)}}
		if _, _, ok := r.resolve("response.text"); ok != tc.want {
			t.Errorf("%q of the type %s: has a text = %t, want %t", tc.body, tc.kind, ok, tc.want)
		}
	}
}
