// Package walltime converts the times in replies from ledger time to the wall clock.
package walltime

import (
	"reflect"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// kept lists the members that are not converted: those that report ledger time as such, those that
// are signed or sent back, and those that are wall-clock times already.
var kept = []string{"Status.Time", "ClockReply.Time", "Included.EntryTime", "Denial.QueuedAt", "AttentionItem.Through"}

var wirePackage = reflect.TypeFor[wire.Effect]().PkgPath()

// Convert returns a reply with wall-clock times, and leaves the original unchanged. It converts only
// the types of package wire. Those of package events are copies from the log, which digests cover.
func Convert[T any](clock aggregate.Clock, reply T) T {
	if len(clock) == 0 {
		return reply
	}
	converted := reply
	convert(clock, reflect.ValueOf(&converted).Elem())
	return converted
}

// convert changes v, after copying everything that v may share with other values.
func convert(clock aggregate.Clock, v reflect.Value) {
	if v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.Int64:
		if at, isTime := v.Interface().(events.Instant); isTime {
			v.SetInt(int64(clock.WallTime(at)))
		}
	case reflect.Struct:
		convertFields(clock, v)
	case reflect.Interface:
		v.Set(convertedCopy(clock, v.Elem()))
	case reflect.Pointer:
		v.Set(convertedCopy(clock, v.Elem()).Addr())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			convert(clock, v.Index(i))
		}
	default: // no reply has a time in a map
	}
}

func convertFields(clock aggregate.Clock, v reflect.Value) {
	t := v.Type()
	if t.PkgPath() != wirePackage {
		return
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() && !slices.Contains(kept, t.Name()+"."+f.Name) {
			convert(clock, v.Field(i))
		}
	}
}

func convertedCopy(clock aggregate.Clock, v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	convert(clock, copied)
	return copied
}
