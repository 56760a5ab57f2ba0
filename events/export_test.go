package events

// Fill sets its argument to a random value. It is exported so that external tests can use it on
// types from other packages.
var Fill = fillWithRandomValue

// ReadsItself reports whether the codec decodes text without falling back to the library.
func (c Codec[T]) ReadsItself(text []byte) bool { return decodeEntireInput(c.decode, text, new(T)) }
