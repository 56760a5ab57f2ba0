package events

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// MaxDepth is the deepest nesting of arrays and objects that input may have.
const MaxDepth = 64

// ErrInvalidJSON is what errors.Is finds in every error of [Canonicalize].
var ErrInvalidJSON = errors.New("invalid JSON")

// InvalidJSON is why input is refused, and where. It carries member names of
// the input, never a value.
type InvalidJSON struct {
	What string           // such as "duplicate name"
	At   jsontext.Pointer // RFC 6901; empty at the top, or where it is not known
	// Line and Column, from 1, are where the text stops being JSON; 0 where it is JSON that is
	// refused.
	Line, Column int
}

func (e *InvalidJSON) Error() string {
	says := "invalid JSON: " + e.What
	if e.At != "" {
		says += " at " + string(e.At)
	}
	if e.Line > 0 {
		says += fmt.Sprintf(" (line %d, column %d)", e.Line, e.Column)
	}
	return says
}

// Is makes every InvalidJSON an [ErrInvalidJSON].
func (e *InvalidJSON) Is(target error) bool { return target == ErrInvalidJSON }

// canonicalText makes the encoder write RFC 8785: sorted members, shortest
// strings, numbers as ECMAScript writes doubles.
var canonicalText = json.JoinOptions(
	jsontext.ReorderRawObjects(true), jsontext.CanonicalizeRawInts(true), jsontext.CanonicalizeRawFloats(true))

// Canonicalize checks untrusted JSON and returns it in the canonical form of
// RFC 8785 in new memory. It refuses with [*InvalidJSON] duplicate names,
// invalid UTF-8, lone surrogates, numbers that are not finite or beyond
// ±(2^53−1), nesting deeper than [MaxDepth], and anything after the value.
func Canonicalize(raw []byte) (Raw, error) {
	if plain(raw) {
		return bytes.Clone(raw), nil
	}
	if fault, offset := outOfBounds(raw, MaxDepth); fault != "" {
		return nil, locate(raw, fault, offset)
	}
	out, err := jsontext.AppendFormat(nil, raw, canonicalText)
	if err != nil {
		return nil, syntaxFault(raw, err)
	}
	return out, nil
}

// locate finds the member of a fault by its byte offset. A syntax error before
// the fault is reported instead of it.
func locate(raw []byte, fault string, offset int) error {
	dec := jsontext.NewDecoder(strings.NewReader(string(raw)))
	for dec.InputOffset() <= int64(offset) && dec.StackDepth() <= MaxDepth {
		if _, err := dec.ReadToken(); err != nil {
			return syntaxFault(raw, err)
		}
	}
	if dec.StackDepth() > MaxDepth {
		return &InvalidJSON{What: fault} // the pointer would be as deep
	}
	return &InvalidJSON{What: fault, At: dec.StackPointer()}
}

// syntaxFault says what is wrong and where, without the input itself.
func syntaxFault(raw []byte, err error) error {
	var syntax *jsontext.SyntacticError
	if !errors.As(err, &syntax) {
		return &InvalidJSON{What: "truncated or malformed"}
	}
	before := raw[:min(int(syntax.ByteOffset), len(raw))]
	before = bytes.TrimRightFunc(before, unicode.IsLetter) // back to where the malformed word begins
	f := &InvalidJSON{What: malformed(before, raw[len(before):]), At: syntax.JSONPointer, Line: 1 + bytes.Count(before, []byte("\n"))}
	f.Column = 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	switch text := syntax.Err.Error(); {
	case errors.Is(syntax.Err, jsontext.ErrDuplicateName):
		f.What = "duplicate name"
	case strings.Contains(text, "UTF-8"):
		f.What = "invalid UTF-8"
	case strings.Contains(text, "surrogate"), strings.Contains(text, "escape"):
		f.What = "invalid escape or lone surrogate"
	}
	return f
}

// canonicalValues adds what a Go value needs to be written in canonical form.
// Invalid UTF-8 in a string of ours, such as a service's broken header kept as
// evidence, becomes U+FFFD: it must not stop the writer.
var canonicalValues = json.JoinOptions(exactText, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))

// exactText is canonicalText without the rounding of integers that no double has.
var exactText = json.JoinOptions(canonicalText, jsontext.CanonicalizeRawInts(false))

// appendCanonical appends the canonical form of a value of ours.
func appendCanonical(dst []byte, v any) ([]byte, error) {
	switch value := reflect.ValueOf(v); {
	case v == nil:
	case value.Kind() == reflect.Pointer && !value.IsNil():
		if encode := encoderOf(value.Type().Elem()); encode != nil {
			return encode(dst, value.UnsafePointer())
		}
	default:
		if encode := encoderOf(value.Type()); encode != nil {
			return encode(dst, addressOf(v, value.Type()))
		}
	}
	return appendByLibrary(dst, v)
}

func appendByLibrary(dst []byte, v any) ([]byte, error) {
	b, err := json.Marshal(v, canonicalValues)
	if err != nil {
		return dst, err
	}
	return jsontext.AppendFormat(dst, b, exactText)
}

// scratch holds buffers that encodings are made in.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// CanonicalOf encodes a value of ours in canonical form. It panics on a value
// that JSON cannot hold, which only a defect of the program can produce.
// Integers in events must be within ±(2^53−1); sums of them may be beyond, and
// are written as they are.
func CanonicalOf(v any) (form Raw) {
	UseCanonical(v, func(b []byte) { form = bytes.Clone(b) })
	return form
}

// AppendCanonical appends what [CanonicalOf] returns.
func AppendCanonical(dst []byte, v any) []byte {
	dst, err := appendCanonical(dst, v)
	if err != nil {
		panic(fmt.Sprintf("events: canonical form of %T: %v", v, err))
	}
	return dst
}

// UseCanonical calls use with what [CanonicalOf] returns, which must not be kept.
func UseCanonical(v any, use func([]byte)) {
	buffer := scratch.Get().(*[]byte)
	defer scratch.Put(buffer)
	*buffer = AppendCanonical((*buffer)[:0], v)
	use(*buffer)
}

// DigestOf is the SHA-256 of the canonical form of a value of ours.
func DigestOf(v any) (digest Digest) {
	UseCanonical(v, func(b []byte) { digest = DigestBytes(b) })
	return digest
}

// DigestBytes is the SHA-256 of bytes.
func DigestBytes(b []byte) Digest {
	sum := sha256.Sum256(b)
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], sum[:])
	return Digest(text[:])
}
