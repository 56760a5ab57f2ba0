package objectstore

import (
	context "context"
	time "time"
)

type Bucket struct {
	_ []int
}

func (*Bucket) URL(name string) string                               { panic(0) }
func (*Bucket) Get(ctx context.Context, name string) ([]byte, error) { panic(0) }
func (*Bucket) GetRange(ctx context.Context, name string, offset int64, size int64) ([]byte, error) {
	panic(0)
}
func (*Bucket) Put(ctx context.Context, name string, body []byte) error { panic(0) }
func (*Bucket) Delete(ctx context.Context, name string) error           { panic(0) }
func (*Bucket) List(ctx context.Context, prefix string, after string, limit int) (objects []Object, err error) {
	panic(0)
}
func CheckURL(location string) error { panic(0) }

var ErrColdStorage error
var ErrUnavailable error

func IsURL(location string) bool { panic(0) }

type Object struct {
	Name     string    `xml:"Key"`
	Size     int64     `xml:"Size"`
	ETag     string    `xml:"ETag"`
	Modified time.Time `xml:"LastModified"`
}

func Open(location string) (*Bucket, error) { panic(0) }
