package archive

import (
	events "github.com/effectd/effectd/events"
)

func Append(name string) (*Writer, error)    { panic(0) }
func Open(file string) (*Reader, error)      { panic(0) }
func OpenBackup(dir string) (*Reader, error) { panic(0) }

type Reader struct {
	_ []int
}

func (*Reader) Body() ([]byte, error)                 { panic(0) }
func (*Reader) Entry() (events.Stored, error)         { panic(0) }
func (*Reader) Progress() (done uint64, total uint64) { panic(0) }
func (*Reader) Close()                                { panic(0) }

type Writer struct {
	_ []int
}

func (*Writer) Last() events.Stored            { panic(0) }
func (*Writer) Next() uint64                   { panic(0) }
func (*Writer) Write(body []byte) (int, error) { panic(0) }
func (*Writer) Close() error                   { panic(0) }
