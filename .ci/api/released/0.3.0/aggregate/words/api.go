package words

import (
	events "github.com/effectd/effectd/events"
)

type Currency struct {
	Code     string
	Exponent int
}

type Units map[events.Unit]Currency

func (Units) Currency(unit events.Unit) (Currency, bool)         { panic(0) }
func (Units) Format(unit events.Unit, n int64) string            { panic(0) }
func (Units) Decimal(unit events.Unit, n int64) string           { panic(0) }
func (Units) Parse(unit events.Unit, text string) (int64, error) { panic(0) }
