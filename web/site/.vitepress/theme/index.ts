// The default theme, with the reader's own fonts. That makes the packages smaller.

import DefaultTheme from "vitepress/theme-without-fonts";

export default DefaultTheme;
