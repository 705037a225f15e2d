
# Awk functions that decode the numbers in a data file. The awk program must define `byte`, which returns the next byte.
numbers='
    function signed(size,  value) {
        value = byte()
        if (value > 127) value -= 256
        while (--size > 0) value = value * 256 + byte()
        return value
    }
    function varint(  value, scale, last) {
        scale = 1
        do { last = byte(); value += last % 128 * scale; scale *= 128 } while (last > 127)
        return value
    }'
