package client

import (
	"bytes"
	"encoding"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"fmt"
	"reflect"

	"github.com/effectd/effectd/events"
)

// maxStoredResult is the size in bytes of the largest result that the ledger stores.
const maxStoredResult = 8 << 10

// storedUndefined is the result of a TypeScript function that returns nothing.
const storedUndefined = `{"$undefined":true}`

// isLazy reports whether a result of kind k, such as an iterator, stands for work that has yet to run.
func isLazy(k reflect.Kind) bool { return k == reflect.Func || k == reflect.Chan }

// holdsLazy reports whether v is lazy, or is a collection with a lazy element. seen has the address and
// length of each collection that was visited, because a value can contain itself.
func holdsLazy(v reflect.Value, seen map[[2]uintptr]bool) bool {
	switch v.Kind() {
	case reflect.Interface:
		return holdsLazy(v.Elem(), seen)
	case reflect.Slice, reflect.Map:
		id := [2]uintptr{v.Pointer(), uintptr(v.Len())}
		if seen[id] {
			return false
		}
		seen[id] = true
		fallthrough
	case reflect.Array:
		for _, element := range v.Seq2() {
			if holdsLazy(element, seen) {
				return true
			}
		}
	}
	return isLazy(v.Kind())
}

// hasNoValue reports whether T is a type like struct{}, for which nothing needs to be stored.
func hasNoValue[T any]() bool { return reflect.TypeFor[T]().Size() == 0 }

// storableResult encodes value. If a repeat could not return an equal value, it warns and returns nil.
func storableResult[T any](o *onceCall, value T) events.Raw {
	if hasNoValue[T]() {
		return nil
	}
	raw, err := encodeResult(value)
	if err != nil {
		o.warnOfDroppedResult(err)
	}
	return raw
}

func (o *onceCall) warnOfDroppedResult(cause error) {
	o.warn("the call succeeded, but its result is not stored, so a repeat returns ErrAlreadyDone (%v); return a small value, such as an ID", cause)
}

func encodeResult[T any](value T) (events.Raw, error) {
	raw, err := marshalResult(&value)
	if err != nil {
		return nil, err
	}
	if len(raw) > maxStoredResult {
		return nil, fmt.Errorf("it has %d bytes, and the limit is %d", len(raw), maxStoredResult)
	}
	decoded, err := decodeResult[T](raw)
	if err != nil || !isEquivalent(reflect.ValueOf(&value), reflect.ValueOf(&decoded)) {
		return nil, fmt.Errorf("this %T changes when it is converted to JSON and back", value)
	}
	return raw, nil
}

// decodeResult rebuilds a stored value. Its errors match [ErrAlreadyDone].
func decodeResult[T any](raw events.Raw) (T, error) {
	var value, zero T
	switch {
	case hasNoValue[T]():
		return zero, nil
	case len(raw) == 0, string(raw) == storedUndefined:
		return zero, fmt.Errorf("%w, but no value is available; an operator or a webhook may have settled it, another producer may have run it, "+
			"or the value was too large, or has expired after 30 days; if you need no value, return struct{}", ErrAlreadyDone)
	}
	if err := json.Unmarshal(restoreLargeIntegers(raw), &value, jsonv1.DefaultOptionsV1()); err != nil {
		return zero, fmt.Errorf("%w, but the stored result has another type: %w", ErrAlreadyDone, err)
	}
	return value, nil
}

// isEquivalent is like [reflect.DeepEqual], except that empty and nil collections are equal, and that
// types with their own encoding, such as time.Time, are compared by that encoding. b must be acyclic.
func isEquivalent(a, b reflect.Value) bool {
	switch {
	case !a.IsValid() || !b.IsValid():
		return a.IsValid() == b.IsValid()
	case a.Type() != b.Type():
		return false
	case a.CanInterface() && hasOwnEncoding(a.Type()):
		x, errX := marshalResult(a.Interface())
		y, errY := marshalResult(b.Interface())
		return errX == nil && errY == nil && bytes.Equal(x, y)
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return isEquivalent(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if !isEquivalent(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice, reflect.Array:
		for i := range min(a.Len(), b.Len()) {
			if !isEquivalent(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return a.Len() == b.Len()
	case reflect.Map:
		for key, element := range a.Seq2() {
			if !isEquivalent(element, b.MapIndex(key)) {
				return false
			}
		}
		return a.Len() == b.Len()
	case reflect.Func:
		return a.IsNil() && b.IsNil()
	}
	return a.Equal(b)
}

func hasOwnEncoding(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}
