package archive

import (
	events "github.com/effectd/effectd/events"
)

func Append(name string) (*Writer, error)                                      { panic(0) }
func AppendMessages(name string, end int64, messages []Message) (int64, error) { panic(0) }

type Message struct {
	Seq     uint64              `json:"seq"`
	Time    events.Instant      `json:"time"`
	Subject string              `json:"subject"`
	Header  map[string][]string `json:"header,omitempty"`
	Data    []byte              `json:"data"`
}

func Open(file string) (*Reader, error)                                        { panic(0) }
func OpenBackup(dir string) (*Reader, error)                                   { panic(0) }
func ReadMessages(name string, use func(Message) error) (end int64, err error) { panic(0) }

type Reader struct {
	_ []int
}

func (*Reader) Body() ([]byte, error)                       { panic(0) }
func (*Reader) Entry() (events.Stored, error)               { panic(0) }
func (*Reader) Progress() (done uint64, total uint64)       { panic(0) }
func (*Reader) Close()                                      { panic(0) }
func ReplaceMessages(name string, messages []Message) error { panic(0) }

type Writer struct {
	_ []int
}

func (*Writer) Last() events.Stored            { panic(0) }
func (*Writer) Next() uint64                   { panic(0) }
func (*Writer) Write(body []byte) (int, error) { panic(0) }
func (*Writer) Close() error                   { panic(0) }
