package operation

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/effectd/effectd/events"
)

// A Payload is a canonical JSON value that is decoded once and then shared by schema validation,
// expressions and the policy. It is immutable.
type Payload struct {
	raw   events.Raw
	value any // nil, bool, int64, float64, string, []any or map[string]any
	// references holds the values of the effects that the payload refers to. It is nil unless it
	// has been set by [Payload.WithReferences].
	references map[string]any
}

// ParsePayload decodes JSON that is in canonical form (see [events.Canonicalize]). Integers are
// decoded as int64, and all other numbers as float64.
func ParsePayload(raw events.Raw) (Payload, error) {
	v, err := decode(raw)
	if err != nil {
		return Payload{}, fmt.Errorf("payload: %w", err)
	}
	return Payload{raw: raw, value: v}, nil
}

// Raw returns the canonical JSON that the payload was parsed from.
func (p Payload) Raw() events.Raw { return p.raw }

// decoderPool pools JSON decoders, because allocating one costs more than decoding a typical
// payload.
var decoderPool = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

func decode(raw []byte) (any, error) {
	dec := decoderPool.Get().(*jsontext.Decoder)
	defer decoderPool.Put(dec)
	dec.Reset(bytes.NewReader(raw))
	v, err := decodeValue(dec, parseNumber)
	if err != nil || dec.InputOffset() != int64(len(raw)) {
		return nil, events.ErrInvalidJSON
	}
	return v, nil
}

// A numberParser parses a JSON number.
type numberParser func(string) (any, error)

func decodeValue(dec *jsontext.Decoder, n numberParser) (any, error) {
	tok, err := dec.ReadToken()
	if err != nil {
		return nil, err
	}
	switch tok.Kind() {
	case 'n':
		return nil, nil
	case 't', 'f':
		return tok.Bool(), nil
	case '"':
		return tok.String(), nil
	case '0':
		return n(tok.String())
	case '[':
		out := []any{}
		for dec.PeekKind() != ']' {
			v, err := decodeValue(dec, n)
			if err != nil {
				return nil, err
			}
			out = append(out, v)
		}
		_, err := dec.ReadToken()
		return out, err
	default:
		return decodeObject(dec, n)
	}
}

func decodeObject(dec *jsontext.Decoder, n numberParser) (any, error) {
	out := map[string]any{}
	for dec.PeekKind() != '}' {
		name, err := dec.ReadToken()
		if err != nil {
			return nil, err
		}
		key := name.String() // copy the name, because the token is valid only until the next read
		v, err := decodeValue(dec, n)
		if err != nil {
			return nil, err
		}
		out[key] = v
	}
	_, err := dec.ReadToken()
	return out, err
}

// parseNumber parses a JSON number in canonical form. A number without a decimal point or an
// exponent is parsed as an int64, so integers do not lose precision.
func parseNumber(s string) (any, error) {
	if !strings.ContainsAny(s, ".eE") {
		return strconv.ParseInt(s, 10, 64)
	}
	return strconv.ParseFloat(s, 64)
}

// parseAnyNumber is like [parseNumber], but also accepts non-canonical numbers, which can appear in
// a response. These are parsed as float64, and become infinite if they are out of range.
func parseAnyNumber(s string) (any, error) {
	if v, err := parseNumber(s); err == nil {
		return v, nil
	}
	f, err := strconv.ParseFloat(s, 64)
	if errors.Is(err, strconv.ErrRange) {
		err = nil
	}
	return f, err
}

// decodeLenient decodes a JSON response body, which does not have to be in canonical form. It
// tolerates numbers that are out of range, so that the rest of the body can still be used to
// determine the outcome. It returns false if body is not valid JSON.
func decodeLenient(body []byte) (any, bool) {
	// RFC 8259 allows parsers to ignore a byte order mark
	body = bytes.TrimPrefix(body, []byte("\uFEFF"))
	dec := decoderPool.Get().(*jsontext.Decoder)
	defer decoderPool.Put(dec)
	dec.Reset(bytes.NewReader(body), jsontext.AllowInvalidUTF8(true))
	v, err := decodeValue(dec, parseAnyNumber)
	if err != nil {
		return nil, false
	}
	if _, err := dec.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, false
	}
	return v, true
}
