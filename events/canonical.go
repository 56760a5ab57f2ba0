package events

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// MaxDepth is the maximum nesting depth of arrays and objects that is accepted in JSON input.
const MaxDepth = 64

// ErrInvalidJSON is the sentinel error for rejected JSON input. Every error returned by
// [Canonicalize] matches it under [errors.Is].
var ErrInvalidJSON = errors.New("invalid JSON")

// InvalidJSON is an error that describes why JSON input was rejected and where the problem is. It
// may include member names from the input, but it never includes values.
type InvalidJSON struct {
	What string // description of the problem, such as "duplicate name"
	// RFC 6901 pointer to the problem; empty if it is at the top level or its location is unknown
	At jsontext.Pointer
	// Line and Column give the 1-based location of a syntax error. They are 0 if the input is
	// well-formed but rejected for another reason.
	Line, Column int
}

func (e *InvalidJSON) Error() string {
	message := "invalid JSON: " + e.What
	if e.At != "" {
		message += " at " + string(e.At)
	}
	if e.Line > 0 {
		message += fmt.Sprintf(" (line %d, column %d)", e.Line, e.Column)
	}
	return message
}

// Is reports whether target is [ErrInvalidJSON].
func (e *InvalidJSON) Is(target error) bool { return target == ErrInvalidJSON }

// canonicalOptions makes the encoder follow RFC 8785: members are sorted, strings use minimal
// escaping, and numbers use ECMAScript formatting.
var canonicalOptions = json.JoinOptions(
	jsontext.ReorderRawObjects(true), jsontext.CanonicalizeRawInts(true), jsontext.CanonicalizeRawFloats(true))

// Canonicalize validates untrusted JSON and returns a copy in the canonical form of RFC 8785. It
// returns an [*InvalidJSON] for duplicate names, invalid UTF-8, lone surrogates, numbers that are
// not finite or exceed ±(2^53−1), nesting deeper than [MaxDepth], and trailing data.
func Canonicalize(raw []byte) (Raw, error) { return canonicalize(raw, MaxDepth) }

// CanonicalizeLogged is like [Canonicalize], for a document that contains events from the log. Like
// [Open], it does not apply [MaxDepth], because an event is nested more deeply than the input that
// it records.
func CanonicalizeLogged(raw []byte) (Raw, error) { return canonicalize(raw, math.MaxInt) }

func canonicalize(raw []byte, maxDepth int) (Raw, error) {
	if isPlainJSON(raw) {
		return bytes.Clone(raw), nil
	}
	if sorted, ok := sortPlainObject(raw); ok {
		return sorted, nil
	}
	if problem, offset := findBoundsViolation(raw, maxDepth); problem != "" {
		return nil, newErrorAtOffset(raw, problem, offset)
	}
	out, err := jsontext.AppendFormat(nil, raw, canonicalOptions)
	if err != nil {
		return nil, convertSyntaxError(raw, err)
	}
	return out, nil
}

// newErrorAtOffset returns an error that reports problem for the JSON member at the given byte
// offset in raw. If raw has a syntax error before that offset, it returns the syntax error instead.
func newErrorAtOffset(raw []byte, problem string, offset int) error {
	dec := jsontext.NewDecoder(strings.NewReader(string(raw)))
	for dec.InputOffset() <= int64(offset) && dec.StackDepth() <= MaxDepth {
		if _, err := dec.ReadToken(); err != nil {
			return convertSyntaxError(raw, err)
		}
	}
	if dec.StackDepth() > MaxDepth {
		// omit the JSON pointer, which would be too long to be useful
		return &InvalidJSON{What: problem}
	}
	return &InvalidJSON{What: problem, At: dec.StackPointer()}
}

// convertSyntaxError converts a parser error into an [*InvalidJSON] that does not quote the input.
func convertSyntaxError(raw []byte, err error) error {
	var syntax *jsontext.SyntacticError
	if !errors.As(err, &syntax) {
		return &InvalidJSON{What: "the input is truncated or malformed"}
	}
	before := raw[:min(int(syntax.ByteOffset), len(raw))]
	// If the error is in the middle of a word, report the position where the word starts.
	before = bytes.TrimRightFunc(before, unicode.IsLetter)
	f := &InvalidJSON{What: describeSyntaxError(before, raw[len(before):]), At: syntax.JSONPointer, Line: 1 + bytes.Count(before, []byte("\n"))}
	f.Column = 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	switch text := syntax.Err.Error(); {
	case errors.Is(syntax.Err, jsontext.ErrDuplicateName):
		f.What = "duplicate name"
	case strings.Contains(text, "UTF-8"):
		f.What = "invalid UTF-8"
	case strings.Contains(text, "surrogate"), strings.Contains(text, "escape"):
		f.What = "invalid escape sequence or lone surrogate"
	}
	return f
}

// canonicalValueOptions holds the options for marshaling a Go value in canonical form. A value can
// contain invalid UTF-8, for example when a malformed response header is stored as evidence. Such
// bytes are replaced with U+FFFD, because an encoding error would block the log writer.
var canonicalValueOptions = json.JoinOptions(exactIntOptions, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))

// exactIntOptions is like canonicalOptions, but does not round integers that a double cannot
// represent.
var exactIntOptions = json.JoinOptions(canonicalOptions, jsontext.CanonicalizeRawInts(false))

// appendCanonical appends the canonical form of a trusted value.
func appendCanonical(dst []byte, v any) ([]byte, error) {
	switch value := reflect.ValueOf(v); {
	case v == nil:
	case value.Kind() == reflect.Pointer && !value.IsNil():
		if encode := cachedEncoder(value.Type().Elem()); encode != nil {
			return encode(dst, value.UnsafePointer())
		}
	default:
		if encode := cachedEncoder(value.Type()); encode != nil {
			return encode(dst, interfaceDataPointer(v, value.Type()))
		}
	}
	return appendWithJSONLibrary(dst, v)
}

func appendWithJSONLibrary(dst []byte, v any) ([]byte, error) {
	b, err := json.Marshal(v, canonicalValueOptions)
	if err != nil {
		return dst, err
	}
	return jsontext.AppendFormat(dst, b, exactIntOptions)
}

// bufferPool holds reusable buffers for encoding.
var bufferPool = sync.Pool{New: func() any { return new([]byte) }}

// CanonicalOf returns the canonical JSON encoding of a trusted value. It panics if the value cannot
// be encoded as JSON, which indicates a bug.
//
// Integers in events must be within ±(2^53−1). A sum of such integers can exceed that range, in
// which case CanonicalOf writes it exactly, without rounding.
func CanonicalOf(v any) (form Raw) {
	UseCanonical(v, func(b []byte) { form = bytes.Clone(b) })
	return form
}

// AppendCanonical is like [CanonicalOf], but appends the encoding to dst and returns the extended
// slice.
func AppendCanonical(dst []byte, v any) []byte {
	dst, err := appendCanonical(dst, v)
	if err != nil {
		panic(fmt.Sprintf("events: cannot encode %T as canonical JSON: %v", v, err))
	}
	return dst
}

// UseCanonical passes the canonical form of v to the callback, which must not retain the slice.
func UseCanonical(v any, use func([]byte)) {
	buffer := bufferPool.Get().(*[]byte)
	defer bufferPool.Put(buffer)
	*buffer = AppendCanonical((*buffer)[:0], v)
	use(*buffer)
}

// DigestOf returns the SHA-256 of the canonical form of a trusted value.
func DigestOf(v any) (digest Digest) {
	UseCanonical(v, func(b []byte) { digest = DigestBytes(b) })
	return digest
}

// DigestBytes returns the SHA-256 of b.
func DigestBytes(b []byte) Digest {
	sum := sha256.Sum256(b)
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], sum[:])
	return Digest(text[:])
}
