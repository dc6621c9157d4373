package config

import (
	"fmt"
	"math"
	"strconv"
	"time"

	yaml3 "go.yaml.in/yaml/v3"
)

// decodeScalar decodes a YAML scalar for a schema, or returns why it is invalid.
func decodeScalar(n *yaml3.Node, s *schema) (value any, reason string) {
	k := s.kind
	switch {
	case s.isSecret && k != kindString:
		return nil, k.description() + " is expected here"
	case s.isSecret && n.Tag != "!!str":
		return nil, "the value is not a string; put it in quotes"
	case n.Tag == "!!str", s.zeroTurnsOff && n.Value == "0":
		return decodeString(n.Value, k)
	case k == kindString:
		return nil, fmt.Sprintf("%s is not a string; put it in quotes: %q", n.Value, n.Value)
	case k == kindDuration && n.Tag == "!!int":
		return nil, fmt.Sprintf("%s has no unit; a duration is expected, such as %ss", n.Value, n.Value)
	}
	return decodeNumberOrBool(n, k)
}

func decodeNumberOrBool(n *yaml3.Node, k kind) (value any, reason string) {
	switch {
	case k == kindInt && n.Tag == "!!int":
		var number int64
		if err := n.Decode(&number); err != nil || number < math.MinInt32 || number > math.MaxInt32 {
			return nil, n.Value + " is too large"
		}
		return int32(number), ""
	case k == kindFloat && (n.Tag == "!!float" || n.Tag == "!!int"):
		return parseText(n.Value, k)
	case k == kindBool && n.Tag == "!!bool":
		var parsed bool
		if err := n.Decode(&parsed); err == nil {
			return parsed, ""
		}
	}
	return nil, fmt.Sprintf("%q is not %s", n.Value, k.description())
}

// decodeString decodes a YAML string. It rejects quoted numbers and booleans.
func decodeString(text string, k kind) (value any, reason string) {
	value, reason = parseText(text, k)
	if reason == "" && (k == kindInt || k == kindFloat || k == kindBool) {
		return nil, "must be " + k.description() + "; remove the quotes"
	}
	return value, reason
}

// parseText parses text, such as a flag value, as the given kind, or returns why it is invalid.
func parseText(text string, k kind) (value any, reason string) {
	var err error
	switch k {
	case kindString:
		return text, ""
	case kindInt:
		var number int64
		if number, err = strconv.ParseInt(text, 10, 32); err == nil {
			return int32(number), ""
		}
	case kindFloat:
		var number float64
		if number, err = strconv.ParseFloat(text, 64); err == nil && !math.IsInf(number, 0) && !math.IsNaN(number) {
			return number, ""
		}
	case kindBool:
		if text == "true" || text == "false" {
			return text == "true", ""
		}
	case kindDuration:
		if _, err = time.ParseDuration(text); err == nil {
			return text, ""
		}
	case kindList, kindObject, kindMapping, kindAny:
	}
	return nil, fmt.Sprintf("%q is not %s", text, k.description())
}
