/**
 * Lua source that is loaded into the VM before its globals are locked. It defines the `redis` table as in Redis 7, and the
 * entry point that runs scripts. A script is run as `return redis['\0']()`, with its digest and a mode (compile or run)
 * appended to its ARGV. The result is `{protocol, value}`, or `{0, message, line}` on failure.
 *
 * Invariants:
 * - Numbers reach commands at full precision; the VM alone would format them with 14 digits.
 * - Command errors are tables with an `err` field, and `pcall` gives the script the message, as in Redis.
 * - A returned value has no metatables and is no deeper than the VM can encode.
 * - The VM's own error codes are translated to Redis's wording.
 * - No state carries over between scripts, except compiled code cached by digest. The source is requested only on a cache
 *   miss, because Lua hashes every byte of a string.
 */

import { redisVersion, redisVersionNumber } from '../core/version.ts'
import { luaIntegers } from './lua-integers.ts'

/** The maximum nesting depth of the tables that a script returns. */
const depthMax = 100
/** The limit on the source size of cached compiled scripts. Exceeding it clears the cache. */
const compiledBytesMax = 4 * 1024 * 1024

/** A special status reply that the Lua driver converts to nil. */
export const nilStatus = '\u0001nil'

const driver = `
local raw = {}
for name, value in pairs(redis) do raw[name] = value end
local type, select, unpack, rawget, rawset, pairs = type, select, unpack, rawget, rawset, pairs
local getmetatable, setmetatable, pcall, xpcall, error = getmetatable, setmetatable, pcall, xpcall, error
local loadstring, tostring, remove, concat = loadstring, tostring, table.remove, table.concat
local format, find, sub, gsub = string.format, string.find, string.sub, string.gsub

local protocol = 2

local function raise(text)
  error({err = 'ERR ' .. text})
end

local noArgument = 'ERR Please specify at least one argument for this redis lib call'

local function send(...)
  local count = select('#', ...)
  if count == 0 then return {err = noArgument} end
  local texts, isShort = {...}, true
  for i = 1, count do
    local value = texts[i]
    local kind = type(value)
    if kind == 'number' then
      if value % 1 ~= 0 or value >= 1e14 or value <= -1e14 then
        texts[i], isShort = format('%.17g', value), false
      end
    elseif kind ~= 'string' then
      return {err = 'ERR Lua redis lib command arguments must be strings or integers'}
    end
  end
  local reply
  if isShort then reply = raw.pcall(...) else reply = raw.pcall(unpack(texts, 1, count)) end
  if protocol == 3 and type(reply) == 'table' and rawget(reply, 'ok') == '${nilStatus}' then return nil end
  return reply
end

local function orRaise(reply)
  if type(reply) == 'table' and rawget(reply, 'err') then error(reply) end
  return reply
end

function redis.call(...)
  return orRaise(send(...))
end

function redis.pcall(...)
  return send(...)
end

function redis.acl_check_cmd(...)
  if select('#', ...) == 0 then error({err = noArgument}) end
  return orRaise(send('\\0may', ...)) == 1
end

local function field(name, prefix)
  return function(...)
    local text = ...
    if select('#', ...) ~= 1 or type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
    return {[name] = prefix(text)}
  end
end

redis.status_reply = field('ok', function(text) return text end)
redis.error_reply = field('err', function(text)
  if sub(text, 1, 1) == '-' then text = sub(text, 2) end
  return find(text, ' ', 1, true) and text or 'ERR ' .. text
end)

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then raise('wrong number of arguments') end
  return raw.sha1hex(tostring((...)))
end

function redis.setresp(...)
  if select('#', ...) ~= 1 then raise('redis.setresp() requires one argument.') end
  local version = ...
  if version ~= 2 and version ~= 3 then raise('RESP version must be 2 or 3.') end
  protocol = version
  raw.setresp(version)
end

function redis.log(...)
  local count, texts = select('#', ...), {...}
  if count < 2 then raise('redis.log() requires two arguments or more.') end
  local level = texts[1]
  if type(level) ~= 'number' then raise('First argument must be a number (log level).') end
  if level < 0 or level > 3 then raise('Invalid debug level.') end
  for i = 2, count do
    local kind = type(texts[i])
    if kind ~= 'string' and kind ~= 'number' then texts[i] = '' end
  end
  raw.log(level, concat(texts, ' ', 2, count))
end

redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '${redisVersion}', ${redisVersionNumber}
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3

function redis.set_repl(...)
  if select('#', ...) ~= 1 then raise('redis.set_repl() requires one argument.') end
  local flags = ...
  if type(flags) ~= 'number' or flags < 0 or flags > 3 then
    raise('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
  end
end

function redis.replicate_commands()
  return true
end

function redis.breakpoint()
  return false
end

function redis.debug()
end

local function plain(value, depth)
  local kind = type(value)
  if kind == 'function' or kind == 'userdata' or kind == 'thread' then return false end
  if kind ~= 'table' then return value end
  if depth > ${depthMax} then return {err = 'ERR reached lua stack limit'} end
  if getmetatable(value) and not pcall(setmetatable, value, nil) then
    local copy = {}
    for key, item in pairs(value) do copy[key] = item end
    value = copy
  end
  if type(rawget(value, 'err')) == 'string' or type(rawget(value, 'ok')) == 'string' then return value end
  for _, name in pairs({'map', 'set'}) do
    local inner = rawget(value, name)
    if type(inner) == 'table' then
      for key, item in pairs(inner) do
        plain(key, depth + 1)
        plain(item, depth + 1)
      end
    end
  end
  local index = 1
  while true do
    local item = rawget(value, index)
    if item == nil then return value end
    kind = type(item)
    if kind ~= 'string' and kind ~= 'number' then
      local other = plain(item, depth + 1)
      if other ~= item then rawset(value, index, other) end
    end
    index = index + 1
  end
end

local function line()
  for level = 4, 40 do
    local _, where = pcall(error, '', level)
    local _, _, number = find(where, '^user_script:(%d+): $')
    if number then return number end
  end
end

local function worded(text, number)
  text = gsub(text, '^(%u* ?)orbit:%d+: ', number and '%1user_script:' .. number .. ': ' or '%1')
  return (gsub(text, '__RLUA_E__:global%-read:(.*)', "Script attempted to access nonexistent global variable '%1'"))
end

local function failed(err)
  local text = type(err) == 'table' and (rawget(err, 'err') or 'unknown error') or 'ERR ' .. tostring(err)
  local number = line()
  return {worded(tostring(text), number), number}
end

local function caught(isDone, err, ...)
  if isDone then return isDone, err, ... end
  if type(err) == 'table' then err = rawget(err, 'err') or err end
  return isDone, type(err) == 'string' and worded(err) or err
end

_G.pcall = function(...)
  return caught(pcall(...))
end

local compiled, compiledBytes = {}, 0

local function compile(digest)
  local run = compiled[digest]
  if run then return run end
  local source, fault = raw.pcall('\\0text')
  run, fault = loadstring(source, '@user_script')
  if not run then return nil, 'ERR Error compiling script (new function): ' .. fault end
  compiledBytes = compiledBytes + #source
  if compiledBytes > ${compiledBytesMax} then compiled, compiledBytes = {}, #source end
  compiled[digest] = run
  return run
end

redis['\\0'] = function()
  local mode, digest = remove(ARGV), remove(ARGV)
  local run, fault = compile(digest)
  if not run then return {0, fault} end
  if mode == 'compile' then return {1} end
  protocol = 2
  local isDone, value = xpcall(function()
    local value = run()
    local kind = type(value)
    if kind == 'function' or kind == 'userdata' or kind == 'thread' then return nil end
    return plain(value, 0)
  end, failed)
  -- Return the result as RESP3, which can encode every kind of table, whichever protocol the script chose.
  raw.setresp(3)
  if isDone then return {protocol, value} end
  if type(value) ~= 'table' then return {0, 'ERR ' .. tostring(value)} end
  return {0, value[1], value[2]}
end
`

/**
 * The Lua source that installs the driver. It is evaluated once, before the globals are locked. Its chunk name differs
 * from that of scripts, so that errors do not report its line numbers.
 */
export const luaSetup = `
assert(loadstring([==[${driver}]==], '@orbit'))()
assert(loadstring([==[${luaIntegers}]==], '@orbit'))()
return true`

/** The Lua source that is evaluated to start each script. */
export const luaEntry = `return redis['\\0']()`

/** The driver's `acl_check_cmd` calls the host with this as the command name. No real command has this name. */
export const mayPrefix = '\0may'
/** The driver calls the host with this as the command name to request a script's source. */
export const textRequest = '\0text'
