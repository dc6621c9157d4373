package config

import "reflect"

// WithLiveFields returns the configuration after a reload: live fields come from next, and the others keep their value until a
// restart.
func WithLiveFields(running, next Configuration) Configuration {
	applyLive(reflect.ValueOf(&running).Elem(), reflect.ValueOf(next))
	return running
}

func applyLive(to, from reflect.Value) {
	for f, v := range from.Fields() {
		switch {
		case f.Tag.Get("live") == "true":
			to.FieldByIndex(f.Index).Set(v)
		case v.Kind() == reflect.Struct:
			applyLive(to.FieldByIndex(f.Index), v)
		}
	}
}
