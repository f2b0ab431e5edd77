/**
 * Lua wrappers for the library functions that use C's `long`, which has 64 bits in Redis and 32 in WebAssembly:
 * `string.format`, `tonumber` with a base, and `struct`. A 64-bit integer is handled as two unsigned 32-bit halves. The
 * original functions still handle everything that does not depend on the width, including argument errors.
 */

export const luaIntegers = `
local select, error, spread, concat = select, error, unpack, table.concat
local floor, ceil, min, tonumber = math.floor, math.ceil, math.min, tonumber
local format, find, match, gmatch = string.format, string.find, string.match, string.gmatch
local sub, gsub, rep, reverse = string.sub, string.gsub, string.rep, string.reverse
local pack, unpack, size = struct.pack, struct.unpack, struct.size

-- C leaves the conversion of a number that does not fit undefined; this is the usual result on x86-64.
local function truncate(number, isSigned)
  if not (number >= -2^63 and number < (isSigned and 2^63 or 2^64)) then return -2^63 end
  return number < 0 and ceil(number) or floor(number)
end

local function halves(integer)
  return floor(integer / 2^32) % 2^32, integer % 2^32
end

local function digitsOf(integer, base)
  local digits, high, low = '', halves(integer)
  repeat
    low = high % base * 2^32 + low
    digits = format('%x', low % base) .. digits
    high, low = floor(high / base), floor(low / base)
  until high == 0 and low == 0
  return digits
end

local bases = {d = 10, i = 10, u = 10, o = 8, x = 16, X = 16}

local function formatInteger(number, flags, width, precision, conversion)
  local isSigned = conversion == 'd' or conversion == 'i'
  local integer, prefix = truncate(number, isSigned), ''
  if isSigned then
    prefix = integer < 0 and '-' or match(flags, '%+') or match(flags, ' ') or ''
    if integer < 0 then integer = -integer end
  end
  local digits = digitsOf(integer, bases[conversion])
  digits = rep('0', (tonumber(sub(precision, 2)) or 0) - #digits) .. digits
  if find(flags, '#') then
    if bases[conversion] == 16 then prefix = '0' .. conversion end
    if conversion == 'o' and not find(digits, '^0') then prefix = '0' end
  end
  if conversion == 'X' then digits = digits:upper() end
  local padding = (tonumber(width) or 0) - #prefix - #digits
  if find(flags, '%-') then return prefix .. digits .. rep(' ', padding) end
  if find(flags, '0') and precision == '' then return prefix .. rep('0', padding) .. digits end
  return rep(' ', padding) .. prefix .. digits
end

local function isWide(number)
  return number and not (number > -1 and number < 2^31)
end

function string.format(...)
  local text = format(...)
  local values, count, hasWide = {...}, select('#', ...), false
  for i = 2, count do hasWide = hasWide or isWide(tonumber(values[i])) end
  if not hasWide then return text end
  local index = 1
  values[1] = gsub(values[1], '%%([-+ #0]*)(%d*)(%.?%d*)(.)', function(flags, width, precision, conversion)
    if conversion == '%' then return end
    index = index + 1
    local number = tonumber(values[index])
    if not (bases[conversion] and isWide(number)) then return end
    values[index] = formatInteger(number, flags, width, precision, conversion)
    return '%s'
  end)
  return format(spread(values, 1, count))
end

function _G.tonumber(...)
  local number, text, base = tonumber(...), ...
  if not base or not number then return number end
  base = floor(base)
  if base == 10 then return number end
  local sign, digits = match(text, '(%-?)(%w+)')
  if base == 16 then digits = gsub(digits, '^0[xX]', '') end
  local high, low = 0, 0
  for digit in gmatch(digits, '.') do
    low = low * base + tonumber(digit, base)
    high, low = high * base + floor(low / 2^32), low % 2^32
    if high >= 2^32 then return 2^64 end
  end
  if sign == '-' and high + low > 0 then return (2^32 - high) * 2^32 - low end
  return high * 2^32 + low
end

local wideOptions = {l = 'i', L = 'I', T = 'I'}

-- Calls visit(byte order, option, size, alignment) for each field of a struct format. Options i and I are integers.
local function eachField(layout, visit)
  local order, alignmentMax = '<', 1
  for letter, digits in gmatch(layout, '(.)(%d*)') do
    local option = letter .. digits
    local bytes = (option == 's' or option == 'c0') and 0 or size(option)
    if letter == '<' or letter == '>' then order = letter
    elseif letter == '!' then alignmentMax = tonumber(digits) or 8
    elseif letter ~= ' ' then
      if wideOptions[letter] then option, bytes = wideOptions[letter], 8
      elseif find(letter, '[bhi]') then option = 'i'
      elseif find(letter, '[BHI]') then option = 'I' end
      visit(order, option, bytes, (letter == 'c' or bytes == 0) and 1 or min(bytes, alignmentMax))
    end
  end
end

function struct.size(layout)
  size(layout)
  local offset = 0
  eachField(layout, function(_, _, bytes, alignment) offset = offset + -offset % alignment + bytes end)
  return offset
end

function struct.pack(layout, ...)
  pack(layout, ...)
  local values, index, parts, offset = {...}, 0, {}, 0
  eachField(layout, function(order, option, bytes, alignment)
    if option ~= 'x' then index = index + 1 end
    local part
    if option == 'i' or option == 'I' then
      local high, low = halves(truncate(tonumber(values[index])))
      part = sub(pack('<I4I4', low, high) .. rep('\\0', bytes - 8), 1, bytes)
      if order == '>' then part = reverse(part) end
    else
      part = pack(order .. option, values[index])
    end
    parts[#parts + 1] = rep('\\0', -offset % alignment) .. part
    offset = offset + #parts[#parts]
  end)
  return concat(parts)
end

local function unpackInteger(littleEndian, isSigned)
  local fill = isSigned and littleEndian:byte(-1) >= 128 and '\\255' or '\\0'
  local low, high = unpack(isSigned and '<I4i4' or '<I4I4', littleEndian .. rep(fill, 8))
  return high * 2^32 + low
end

function struct.unpack(layout, data, start)
  local values, position = {}, unpack('', data, start)
  eachField(layout, function(order, option, bytes, alignment)
    local value
    position = position + (1 - position) % alignment
    if option == 'c0' then
      bytes = tonumber(values[#values]) or error("format 'c0' needs a previous size")
      values[#values], value = nil, ''
      if bytes ~= 0 then value, position = unpack(format('c%d', bytes), data, position) end
    elseif option == 'x' then
      position = unpack('x', data, position)
    elseif option == 'i' or option == 'I' then
      value, position = unpack('c' .. bytes, data, position)
      value = unpackInteger(order == '>' and reverse(value) or value, option == 'i')
    else
      value, position = unpack(order .. option, data, position)
    end
    values[#values + 1] = value
  end)
  values[#values + 1] = position
  return spread(values)
end
`
