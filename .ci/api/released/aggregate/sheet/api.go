package sheet

import (
	words "github.com/effectd/effectd/aggregate/words"
	wire "github.com/effectd/effectd/events/wire"
	io "io"
	time "time"
)

type Effects struct {
	Units   words.Units
	Zone    *time.Location
	NotDone bool
	_       []int
}

func (*Effects) Add(x *wire.Effect)                                                    { panic(0) }
func (*Effects) CSV() []byte                                                           { panic(0) }
func (Effects) Write(w io.Writer, list func(add func(*wire.Effect) error) error) error { panic(0) }
func Quote(text string) string                                                         { panic(0) }
func Report(r *wire.Report, by []wire.Dimension) []byte                                { panic(0) }
