package client

import (
	"fmt"
	"net/http"
	"reflect"
)

// This file finds the HTTP responses in a function's value (invariant C13).

// A responseError describes a returned response that does not show a success.
type responseError struct {
	StatusCode int
	isRedirect bool // the status is that of a redirect which the client has followed
}

func (e *responseError) Error() string {
	if e.isRedirect {
		return fmt.Sprintf("the response to a GET, which replaced the request after a redirect with status %d", e.StatusCode)
	}
	return fmt.Sprintf("an HTTP response with status %d", e.StatusCode)
}

// findFailedResponse returns nil unless value is, wraps or contains a response that does not show a success.
func findFailedResponse(value any) *responseError {
	return responseSearch{}.visit(reflect.ValueOf(value))
}

// A responseSearch has the references that it has visited, because a value can contain itself.
type responseSearch map[reference]bool

type reference struct {
	of      reflect.Type
	address uintptr
	length  int
}

func (s responseSearch) visit(v reflect.Value) *responseError {
	switch v.Kind() {
	case reflect.Interface:
		return s.visit(v.Elem())
	case reflect.Pointer:
		if s.isNew(reference{v.Type(), v.Pointer(), 0}) {
			return s.visit(v.Elem())
		}
	case reflect.Slice, reflect.Map:
		if s.isNew(reference{v.Type(), v.Pointer(), v.Len()}) {
			return s.visitElements(v)
		}
	case reflect.Array:
		return s.visitElements(v)
	case reflect.Struct:
		return s.visitStruct(v)
	}
	return nil
}

func (s responseSearch) isNew(r reference) bool {
	isNew := !s[r]
	s[r] = true
	return isNew
}

func (s responseSearch) visitElements(v reflect.Value) *responseError {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return nil
	}
	for _, element := range v.Seq2() {
		if failure := s.visit(element); failure != nil {
			return failure
		}
	}
	return nil
}

// visitStruct descends only as far as a JSON encoder would. Any other field may lead to state that another
// goroutine changes, so it counts only if it is a response itself.
func (s responseSearch) visitStruct(v reflect.Value) *responseError {
	if failure, isResponse := judgeResponse(v); isResponse || v.Type() == reflect.TypeFor[http.Request]() {
		return failure
	}
	isOpaque := hasOwnEncoding(reflect.PointerTo(v.Type()))
	for i := range v.NumField() {
		var failure *responseError
		if f := v.Type().Field(i); !isOpaque && (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-" {
			failure = s.visit(v.Field(i))
		} else {
			failure, _ = judgeResponse(reflect.Indirect(v.Field(i)))
		}
		if failure != nil {
			return failure
		}
	}
	return nil
}

// judgeResponse returns nil for a success, and for a value that is no response.
func judgeResponse(v reflect.Value) (_ *responseError, isResponse bool) {
	status := readResponseStatus(v)
	if status < 100 || status > 599 {
		return nil, false
	}
	if status/100 != 2 {
		return &responseError{StatusCode: status}, true
	}
	if v.Type() == reflect.TypeFor[http.Response]() && v.CanInterface() {
		response, _ := v.Interface().(http.Response)
		return findReplacingRedirect(response.Request), true
	}
	return nil, true
}

// readResponseStatus returns 0 unless v has both a status and the headers of an HTTP library.
func readResponseStatus(v reflect.Value) int {
	if v.Kind() != reflect.Struct {
		return 0
	}
	status, header := ownField(v, "StatusCode"), ownField(v, "Header")
	if !header.IsValid() {
		header = ownField(v, "Headers")
	}
	switch {
	case !header.IsValid():
	case status.CanInt() && header.Type().ConvertibleTo(reflect.TypeFor[http.Header]()):
		return int(status.Int())
	case header.Kind() == reflect.Struct && v.CanAddr() && v.CanInterface(): // fasthttp
		if r, ok := v.Addr().Interface().(interface{ StatusCode() int }); ok {
			return r.StatusCode()
		}
	}
	return 0
}

// ownField returns a field that is not promoted, or the zero Value.
func ownField(v reflect.Value, name string) reflect.Value {
	if f, ok := v.Type().FieldByName(name); ok && len(f.Index) == 1 {
		return v.Field(f.Index[0])
	}
	return reflect.Value{}
}

// findReplacingRedirect returns the 301 or 302 after which net/http dropped a request's method and body, or
// nil. Unlike a 303, these do not state that the service has acted.
func findReplacingRedirect(r *http.Request) *responseError {
	for ; r != nil && r.Response != nil && r.Response.Request != nil; r = r.Response.Request {
		if redirect := r.Response; redirect.StatusCode != http.StatusSeeOther && redirect.Request.Method != r.Method {
			return &responseError{StatusCode: redirect.StatusCode, isRedirect: true}
		}
	}
	return nil
}
