package operation

import (
	"bytes"
	"mime"
	"slices"
	"strings"
	"unicode/utf8"
)

// responseVars resolves the response.* variables. It parses the body on first use.
//
// A variable that is not known to hold all that the service sent has no value. An expression that
// depends on it fails, which aborts the classification (invariant O17).
type responseVars struct {
	Response
	// wantsRange is true if the contract asks for a part of a resource, so that a 206 response is
	// complete.
	wantsRange      bool
	json, xml, text parsedBody
	// garbled is true if a rule tried to parse a successful response as JSON or XML, but the body
	// was something else, such as a proxy's error page.
	garbled bool
}

type parsedBody struct {
	done   bool
	value  any    // nil if the body is of another type
	defect string // why the body cannot be read, or ""
}

const (
	defectUnframed = "a body that may be incomplete, because it has neither a Content-Length nor chunked encoding"
	defectStderr   = "standard error, of which only the end was kept"
)

// resolve returns the value of a variable, or the reason why it has none. Both are zero for an
// unknown name.
func (r *responseVars) resolve(name string) (value any, defect string, ok bool) {
	var body *parsedBody
	switch name {
	case "response.status":
		return r.Status, "", true
	case "response.headers":
		if r.StderrCut {
			return nil, defectStderr, false
		}
		return filterValidHeaders(r.Headers), "", true
	case "response.links":
		return parseLinks(r.Headers["link"]), "", true
	case "response.text":
		body = r.parseText()
	case "response.json":
		body = r.parseDocument(&r.json, decodeLenient, resemblesJSON, "JSON")
	case "response.xml":
		body = r.parseDocument(&r.xml, parseXML, resemblesXML, "XML")
	default:
		return nil, "", false
	}
	return body.value, body.defect, body.defect == ""
}

// parseDocument parses the body as JSON or XML. A body of another type, such as an error page, is
// null. A body that resembles a document but is malformed has a defect, because a proxy can give a
// valid length to a body that it has received only in part.
func (r *responseVars) parseDocument(body *parsedBody, parse func([]byte) (any, bool), resembles func([]byte) bool, kind string) *parsedBody {
	if body.done {
		return body
	}
	*body = (parsedBody{done: true, defect: r.findTransferDefect()})
	if body.defect != "" {
		return body
	}
	value, ok := parse(r.Body)
	switch {
	case r.Unframed && !isContainer(value) && !r.isWholeDocument():
		body.defect = defectUnframed
	case !ok && resembles(r.Body):
		body.defect = "a body that is incomplete or malformed " + kind
	default:
		body.value = value
		r.garbled = r.garbled || !ok && len(r.Body) > 0 && r.isSuccess()
	}
	return body
}

func (r *responseVars) parseText() *parsedBody {
	if r.text.done {
		return &r.text
	}
	r.text = parsedBody{done: true, defect: r.findTransferDefect()}
	switch {
	case r.text.defect != "":
	case r.Unframed && !r.isWholeDocument():
		r.text.defect = defectUnframed
	case isCutJSON(r.Body):
		r.text.defect = "a body that is incomplete JSON"
	case isCutMarkup(r.Body, r.hasType("xml")):
		r.text.defect = "a body that is incomplete XML or HTML"
	case !utf8.Valid(r.Body) && !slices.Contains([]string{"", "utf-8", "utf8"}, r.charset()):
		r.text.defect = "a body that is not encoded as UTF-8"
	case endsInsideRune(r.Body):
		r.text.defect = "a body that ends inside a character"
	default:
		r.text.value = strings.ToValidUTF8(string(r.Body), "\uFFFD")
	}
	return &r.text
}

// isWholeDocument reports whether the body is a JSON object, a JSON array or an XML document. Such
// a body marks its own end, so it is complete even if its framing does not prove that.
func (r *responseVars) isWholeDocument() bool {
	if value, _ := decodeLenient(r.Body); isContainer(value) {
		return true
	}
	_, ok := parseXML(r.Body)
	return ok
}

func isContainer(value any) bool {
	switch value.(type) {
	case map[string]any, []any:
		return true
	}
	return false
}

// encodedPrefixes are the first bytes of gzip, zstd and zlib streams, and of UTF-16 text.
var encodedPrefixes = []string{"\x1f\x8b", "\x28\xb5\x2f\xfd", "\x78\x01", "\x78\x5e", "\x78\x9c", "\x78\xda", "\xff\xfe", "\xfe\xff"}

// findTransferDefect returns the reason why no variable can be derived from the body, or "".
func (r *responseVars) findTransferDefect() string {
	for coding := range strings.SplitSeq(r.Headers["content-encoding"], ",") {
		coding = strings.TrimSpace(coding)
		if coding != "" && !strings.EqualFold(coding, "identity") {
			return "a body that has a Content-Encoding, which effectd does not decode"
		}
	}
	charset := r.charset()
	switch {
	case r.lacksDocument():
		return "a body that is empty although its type is JSON or XML, so a proxy may have received only the headers"
	case r.Status == 206 && !r.wantsRange:
		return "a body that is incomplete, because its status is 206"
	case strings.HasPrefix(charset, "utf-16"), strings.HasPrefix(charset, "utf-32"), bytes.IndexByte(r.Body[:min(len(r.Body), 2)], 0) >= 0,
		slices.ContainsFunc(encodedPrefixes, func(p string) bool { return bytes.HasPrefix(r.Body, []byte(p)) }):
		return "a body that is compressed, or is not encoded as UTF-8"
	case r.announcesDocument() && !utf8.Valid(r.Body) && !r.isWholeDocument():
		return "a body that is neither text nor a document although its type is JSON or XML"
	}
	return ""
}

func (r *responseVars) hasType(kind string) bool {
	mediaType, _, _ := strings.Cut(r.Headers["content-type"], ";")
	return strings.Contains(strings.ToLower(mediaType), kind)
}

func (r *responseVars) announcesDocument() bool { return r.hasType("json") || r.hasType("xml") }

// scriptGuards are prefixes with which services keep browsers from running JSON as a script.
var scriptGuards = []string{")]}',", "while(1);", "for (;;);", "for(;;);"}

// lacksDocument reports whether the headers announce a document of which nothing has arrived.
func (r *responseVars) lacksDocument() bool {
	text := bytes.TrimSpace(trimInvisible(r.Body))
	return r.announcesDocument() && r.Headers["content-length"] != "0" && r.Status != 204 && r.Status != 304 &&
		slices.ContainsFunc(scriptGuards, func(guard string) bool { return bytes.HasPrefix([]byte(guard), text) })
}

func (r *responseVars) charset() string {
	if !strings.Contains(r.Headers["content-type"], ";") {
		return ""
	}
	_, params, _ := mime.ParseMediaType(r.Headers["content-type"]) // a malformed type declares no charset
	return strings.ToLower(params["charset"])
}

func filterValidHeaders(headers map[string]string) map[string]string {
	out := make(map[string]string, len(headers))
	for name, value := range headers {
		if utf8.ValidString(name) && utf8.ValidString(value) {
			out[name] = value
		}
	}
	return out
}
