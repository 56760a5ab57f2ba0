package events

import (
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// A member describes a struct field, possibly promoted, that is encoded as a JSON object member.
type member struct {
	prefix string // the quoted name and colon
	offset uintptr
	// whether the field is a string; strings are the most common and have a fast path
	text bool
	// whether the field is omitted if its first word is zero, which saves calling absent
	hasZeroWord bool
	// reports whether to omit the field; if nil, the field is never omitted
	absent func(unsafe.Pointer) bool
	encode encoder
	name   string
	typ    reflect.Type
}

// newStructEncoder returns the encoder for a struct, or nil if a field requires the JSON library.
func newStructEncoder(t reflect.Type, within codecBuildContext) encoder {
	members, ok := orderedMembers(t, within)
	if !ok {
		return nil
	}
	return func(dst []byte, p unsafe.Pointer) (_ []byte, err error) {
		before := byte('{')
		for i := range members {
			m := &members[i]
			field := unsafe.Add(p, m.offset)
			if m.hasZeroWord && isZero[uintptr](field) {
				continue
			}
			if m.text {
				if s := *(*string)(field); s != "" || m.absent == nil {
					dst, before = appendJSONString(append(append(dst, before), m.prefix...), s), ','
				}
				continue
			}
			if m.absent != nil && m.absent(field) {
				continue
			}
			if dst, err = m.encode(append(append(dst, before), m.prefix...), field); err != nil {
				return dst, err
			}
			before = ','
		}
		if before == '{' {
			dst = append(dst, '{')
		}
		return append(dst, '}'), nil
	}
}

// orderedMembers returns a struct's members in encoding order. It returns false if any member
// requires the JSON library.
func orderedMembers(t reflect.Type, within codecBuildContext) ([]member, bool) {
	members, ok := collectStructMembers(t, 0, within)
	sorted := slices.SortedFunc(slices.Values(members), func(a, b member) int { return compareNames(a.name, b.name) })
	for i := range sorted {
		if i > 0 && sorted[i].name == sorted[i-1].name {
			return nil, false
		}
	}
	if within.declared {
		return members, ok
	}
	return sorted, ok
}

// collectStructMembers returns the members of the struct type t, adding `at` to each member's
// offset so that t can be embedded in another struct. It returns false if any member requires the
// JSON library.
func collectStructMembers(t reflect.Type, at uintptr, within codecBuildContext) (all []member, ok bool) {
	for i := range t.NumField() {
		f := t.Field(i)
		offset := at + f.Offset
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case !f.IsExported() && !f.Anonymous && f.Tag == "": // unexported fields are not encoded
			continue
		case f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct && !hasCustomCodec(f.Type):
			inner, ok := collectStructMembers(f.Type, offset, within)
			if !ok {
				return nil, false
			}
			all = append(all, inner...)
			continue
		case f.Anonymous || !f.IsExported() || name == "" || name == "-":
			return nil, false
		}
		absent, known := newOmitPredicate(f.Type, options)
		encode := makeEncoder(f.Type, within)
		if !known || encode == nil {
			return nil, false
		}
		all = append(all, member{name: name, prefix: string(appendJSONString(nil, name)) + ":", offset: offset, typ: f.Type,
			text: f.Type.Kind() == reflect.String, hasZeroWord: absent != nil && beginsWithPointer(f.Type), absent: absent, encode: encode})
	}
	return all, true
}

// newOmitPredicate returns the function that decides whether a field with these tag options is
// omitted.
func newOmitPredicate(t reflect.Type, options string) (absent func(unsafe.Pointer) bool, known bool) {
	switch kind := t.Kind(); {
	case options == "":
		return nil, true
	case options == "omitzero":
		// Unlike the library, this keeps a pointer to empty [Lifts], which a stored log can contain.
		return newZeroPredicate(t), true
	case options == "omitempty" && kind == reflect.Slice:
		return func(p unsafe.Pointer) bool { return (*sliceHeader)(p).len == 0 }, t != rawType
	case options == "omitempty" && kind == reflect.Map:
		return func(p unsafe.Pointer) bool { return isZero[unsafe.Pointer](p) || reflect.NewAt(t, p).Elem().Len() == 0 }, true
	}
	return nil, false
}

// newZeroPredicate returns a function that reports whether a value of type t is zero.
func newZeroPredicate(t reflect.Type) func(unsafe.Pointer) bool {
	switch t.Kind() {
	case reflect.String:
		return isZero[string]
	case reflect.Bool:
		return isZero[bool]
	case reflect.Int:
		return isZero[int]
	case reflect.Int64, reflect.Uint64:
		return isZero[uint64]
	}
	if beginsWithPointer(t) {
		return isZero[unsafe.Pointer]
	}
	if t == positionType {
		return isZero[Position]
	}
	return func(p unsafe.Pointer) bool { return reflect.NewAt(t, p).Elem().IsZero() }
}

// beginsWithPointer reports whether the first word of a value is nil exactly in the zero value.
func beginsWithPointer(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer || t.Kind() == reflect.Map || t.Kind() == reflect.Slice
}

func isZero[T comparable](p unsafe.Pointer) bool {
	var zero T
	return *(*T)(p) == zero
}
