// Names for the JSDoc comments in static/. Only the type check reads this file.

/** A part of an answer of the API. */
type Json = any;

/** What `useRef` returns. */
type Ref<T> = { current: T };

/** What `useState` returns. */
type State<T> = [T, (next: T | ((old: T) => T)) => void];

/** A request that the user started. */
type Attempt = { busy?: boolean; error?: Error & { details?: Json } };
